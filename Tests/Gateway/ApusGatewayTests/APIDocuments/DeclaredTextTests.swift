import ApusBase
import ApusGateway
import Foundation
import Testing

private struct Line: Codable {
    var sku: String
    var price: Double?
}

@Suite("Generated client declarations")
struct DeclaredTextTests {
    private let shop = [
        DeclaredKind(
            name: "order", state: TypeProbe.shape(of: Line.self), input: nil,
            actions: [
                .init(name: "pay \"now\"", input: .literals(["a\u{2028}\n"]), output: nil),
                .init(name: "get", input: nil, output: .optional(.integer)),
            ], queues: [.init(name: "a/b", input: .unknown, output: .map(.string))], events: [])
    ]

    @Test("TypeScript output quotes and escapes user-defined names")
    func typeScriptEscapesNames() {
        #expect(
            TypeScriptText.render(shop) == #"""
                /** A program's actors: `createClient<Actors>(url)` checks names, inputs and outputs by it. */
                export type Actors = {
                  order: {
                    state: {
                      sku: string
                      price?: number | null
                    }
                    actions: {
                      "pay \"now\"": (input: "a\u2028\u000a") => void
                      get: () => number | null
                    }
                    queues: {
                      "a/b": (body: unknown) => Record<string, string>
                    }
                    events: {}
                  }
                }
                """#)
    }

    @Test("OpenAPI output has a path for the actor and for each action and queue")
    func openAPIListsAllPaths() throws {
        let document = try JSONSerialization.jsonObject(with: Data(OpenAPIText.write(shop))) as? [String: Any]
        let paths = document?["paths"] as? [String: [String: Any]]
        #expect(document?["openapi"] as? String == "3.1.0")
        #expect(
            paths?.mapValues { $0.keys.sorted() } == [
                "/actors/order/{key}": ["delete", "get", "parameters", "put"],
                "/actors/order/{key}/actions/get": ["parameters", "post"],
                "/actors/order/{key}/actions/pay%20%22now%22": ["parameters", "post"],
                "/actors/order/{key}/queues/a%2Fb": ["parameters", "post"],
            ])
    }
}
