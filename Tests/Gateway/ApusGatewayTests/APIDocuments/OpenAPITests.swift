import ApusBase
import ApusGateway
import ApusProtocol
import Testing

@Suite("The OpenAPI document")
struct OpenAPITests {
    private struct Item: Codable { var sku: String }
    private struct Page<Element: Codable>: Codable { var elements: [Element] }

    private func kind(_ name: String, actions: [DeclaredKind.Member]) -> DeclaredKind {
        DeclaredKind(
            name: name, state: .unknown, input: nil, actions: actions,
            queues: [.init(name: "inbox", input: .string, output: nil)], events: [])
    }

    private func members(_ json: JSONValue?) -> [String: JSONValue] {
        if case .object(let members)? = json { members } else { [:] }
    }

    /// Returns each operation of the document with the route that the gateway chooses for it.
    private func routes(_ document: JSONValue, key: String = "a") throws -> [(HTTPRoute, JSONValue)] {
        try members(document["paths"]).flatMap { path, item in
            let uri = path.replacing("{key}", with: key).replacing(/{\w+}/, with: "x")
            return try members(item).map { (try HTTPRoute(method: $0.uppercased(), uri: uri), $1) }
        }
    }

    @Test("A88: each operation has a path that the gateway routes to it")
    func everyOperationIsDescribed() throws {
        let kinds = [kind("note", actions: [.init(name: "read", input: nil, output: .string)])]
        var described: Set<String> = []
        for (route, operation) in try routes(JSONValue(OpenAPIText.write(kinds))) {
            guard case .actor(_, let routed, let values) = route else { continue }
            let definition = values["name"].flatMap(OperationDefinition.named) ?? routed
            described.insert(definition.name)
            let parameters = operation["parameters"]?.array?.compactMap { $0["name"]?.string } ?? []
            #expect(definition.idempotency == .readOnly || parameters.contains("Idempotency-Key"))
            #expect(operation["description"]?.string?.contains(definition.scope.names.joined()) == true)
        }
        // An actor defines its own HTTP routes, and a connection needs a WebSocket.
        let missing = Set(OperationDefinition.all.map(\.name)).subtracting(described)
        #expect(missing == ["http", "connect", "disconnect", "signal"])
    }

    @Test("A89: different names get different identifiers, and reach their own action and actor")
    func generatedNamesStayDistinct() throws {
        var random = SplitMix64(seed: 89)
        let pieces = ["a", "A", "b", "2", "_", " ", "/", ",", "%", "{", "}", "\"", "\n", "é", "搜", "u641c"]
        func text() -> String {
            (0...Int(random.next() % 3)).map { _ in pieces[Int(random.next() % 16)] }.joined()
        }
        let names = Set((0..<60).map { _ in text() } + [String(repeating: "搜", count: 80)])
        let actions = names.sorted().map { name in
            DeclaredKind.Member(name: name, input: .literals([name]), output: nil)
        }
        let document = try JSONValue(
            OpenAPIText.write([kind("a-b", actions: actions), kind("a_b", actions: [])]))
        // A caller escapes two characters of each part, and a generated client then encodes the whole value.
        let parts = (0..<8).map { _ in text() }
        let key = parts.map { $0.replacing("%", with: "%25").replacing(",", with: "%2C") }.joined(
            separator: ",")
        let all = try routes(document, key: ActorKey.percentEncoded(key))
        var called: Set<String> = []
        for case (.actor(let address, .action, let values), let operation) in all
        where address.kind.name == "a-b" {
            let reference = operation["requestBody"]?["content"]?["application/json"]?["schema"]?["$ref"]
            let component = String(try #require(reference?.string?.split(separator: "/").last))
            let name = try #require(values["name"])
            #expect(document["components"]?["schemas"]?[component] == ["enum": [.string(name)]])
            #expect(address.key.parts == parts)
            called.insert(name)
        }
        #expect(called == names)
        let ids = all.compactMap { $1["operationId"]?.string }
        for identifiers in [ids, Array(members(document["components"]?["schemas"]).keys)] {
            #expect(identifiers.allSatisfy { $0.wholeMatch(of: /[A-Za-z][A-Za-z0-9_]{0,120}/) != nil })
            #expect(
                Set(identifiers.map { $0.lowercased().replacing("_", with: "") }).count == identifiers.count)
        }
    }

    @Test("A component has the name of its Swift type, and is shared between its uses")
    func componentsHaveSwiftNames() throws {
        let probe = TypeProbe(recordsNames: true)
        let list = DeclaredKind.Member(
            name: "list", input: probe.shape(of: Item.self), output: probe.shape(of: Page<Item>.self))
        let document = try JSONValue(OpenAPIText.write([kind("note", actions: [list])]))
        let names = members(document["components"]?["schemas"]).keys.filter { $0.contains("Item") }
        #expect(names.sorted() == ["OpenAPITestsItem", "OpenAPITestsPageOpenAPITestsItem"])
    }
}
