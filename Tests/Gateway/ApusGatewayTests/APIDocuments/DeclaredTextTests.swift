import ApusBase
import ApusGateway
import Foundation
import Testing

private struct Line: Codable {
    var sku: String
    var price: Double?
}

private struct Payment: Codable {
    var amount: Decimal
    var serial: UInt64
    var count: Int
    var level: Int8
    var receipt: Data
    var payers: [UUID: String]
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
                export type Actors = ActorsWith<number>

                /** Use `ActorsWith<number | bigint>` if a Swift `Int` of the program can reach 2^53. */
                export type ActorsWith<_Int> = {
                  order: {
                    state: {
                      sku: string
                      price?: number | null
                    }
                    actions: {
                      "pay \"now\"": (input: "a\u2028\n") => void
                      get: () => _Int | null
                    }
                    queues: {
                      "a/b": (body: unknown) => Record<string, string>
                    }
                    events: {}
                  }
                }
                """#)
    }

    @Test("Python output keeps user-defined names in string literals")
    func pythonEscapesNames() {
        let expected = #"""
            OrderPayNowInput: typing.TypeAlias = typing.Literal["a\u2028\n"]

            OrderState = typing.TypedDict("OrderState", {
                "sku": str,
                "price": typing.NotRequired[float | None],
            })

            class OrderActor(typed.TypedActor[typed.ClientType, OrderState, None, None]):
                kind = "order"
                call_pay_now = typed.Action[OrderPayNowInput, None]("pay \"now\"")
                call_get = typed.Action[int | None]("get")
                send_a_b = typed.Send[typing.Any, dict[str, str]]("a/b")
                request_a_b = typed.Request[typing.Any, dict[str, str]]("a/b")
            """#
        #expect(PythonText.render(shop).hasSuffix("\n\n" + expected))
    }

    @Test("Each document distinguishes decimals, wide integers, bytes and alternating keys and values")
    func scalarsKeepTheirFormats() throws {
        let input = TypeProbe(recordsNames: true).shape(of: Payment.self)
        let kinds = [
            DeclaredKind(name: "till", state: .unknown, input: input, actions: [], queues: [], events: [])
        ]

        let python = PythonText.render(kinds)
        #expect(python.contains(#""amount": decimal.Decimal,"#))
        #expect(python.contains(#""serial": int,"#))
        #expect(python.contains(#"[list[uuid.UUID | str], "alternating", uuid.UUID, str]"#))

        let typeScript = TypeScriptText.render(kinds)
        #expect(typeScript.contains("serial: number | bigint\n"))
        #expect(typeScript.contains("level: number\n"))

        let schemas = try JSONValue(OpenAPIText.write(kinds))["components"]?["schemas"]
        let properties = try #require(schemas?["Payment"]?["properties"])
        let formats = ["amount", "serial", "count", "receipt"].compactMap {
            properties[$0]?["format"]?.string
        }
        #expect(formats == ["decimal", "uint64", "int64", "byte"])
    }

    @Test("A Swift type whose name is a keyword of Python gets another name")
    func pythonAvoidsKeywords() {
        let kind = DeclaredKind(
            name: "2fa", state: .named(.literals(["a"]), "App.None"), input: nil, actions: [], queues: [],
            events: [])
        #expect(
            PythonText.render([kind]).contains("class N2faActor(typed.TypedActor[typed.ClientType, NoneType,")
        )
    }
}
