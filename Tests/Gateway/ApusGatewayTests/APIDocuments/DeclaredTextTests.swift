import ApusBase
import ApusGateway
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
                      "pay \"now\"": (input: "a\u2028\n") => void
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
