import Apus
import ApusBase
import ApusRuntime
import Foundation
import Testing

private struct Trap: Codable, Sendable {
    var name: String

    init(from decoder: any Decoder) throws {
        name = try String(decoder.singleValueContainer().decode(String.self).split(separator: ",")[7])
    }
}

private struct Endless: Codable, Sendable {
    init(from decoder: any Decoder) throws { while true { Thread.sleep(forTimeInterval: 1) } }
    func encode(to encoder: any Encoder) throws {}
}

private struct FaultyDecoderActor: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let trap = Action<Trap, Int> { turn, _ in turn.state.count }
        let endless = Action<Endless, String> { _, _ in "" }
    }
}

private struct FaultyDecoderRegistry: Registry { let awkward = FaultyDecoderActor() }

private struct TaskActor: DurableActor {
    let notify = RemoteTask<String, NoOutput>("send-mail")
    let urgent = RemoteTask<String, NoOutput>("send-mail").priority(1)
    let progress = DurableStream<Int>("percent")
}

private struct TaskRegistry: Registry { let mailer = TaskActor() }

@Suite("Reading the schemas of actor kinds")
struct KindReaderTests {
    @Test("Tasks and streams that are stored properties are declared once, under their own names")
    func tasksAndStreamsAreDeclared() async throws {
        let kind = try #require(await KindReader.read(try RegistryReader.kinds(of: TaskRegistry())).first)
        #expect(kind.tasks == [.init(name: "send-mail", input: .string, output: nil)])
        #expect(kind.streams == [.init(name: "percent", input: nil, output: .integer)])
    }

    @Test("A decoder that traps or hangs makes only its own type unknown")
    func faultyDecoderAffectsOnlyItsType() async throws {
        let kinds = await KindReader.read(try RegistryReader.kinds(of: FaultyDecoderRegistry()))
        #expect(
            kinds == [
                DeclaredKind(
                    name: "awkward",
                    state: .named(
                        .object([.init(name: "count", shape: .integer)], isWhole: true),
                        String(reflecting: FaultyDecoderActor.State.self)), input: nil,
                    actions: [
                        .init(name: "trap", input: .unknown, output: .integer),
                        .init(name: "endless", input: .unknown, output: .string),
                    ], queues: [], events: [])
            ])
    }
}
