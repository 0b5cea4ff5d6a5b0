import Apus
import ApusProtocol
import ApusRuntime
import Logging
import Testing

private struct Purse: DurableActor {
    struct StateV1: DurableState { var euros = 0.0 }

    struct State: DurableState {
        static let stateMigrations: [StateMigration] = [
            StateMigration(from: StateV1.self) { old in State(cents: Int(old.euros * 100)) }
        ]

        var cents = 0
    }
}

@Suite("Decoding states for clients")
struct StateReaderTests {
    private struct Kinds: Registry { let purse = Purse() }

    @Test("Traps in a migration do not count against states that need no migration")
    func migrationTrapsAreIsolated() async throws {
        let kind = try #require(try RegistryReader.kinds(of: Kinds()).first)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let reader = StateReader(kind, settings: HostSettings(), logger: logger)
        func cents(_ stored: String, key: String) async -> String? {
            let state: CurrentState? = await withCheckedContinuation { continuation in
                reader.read(Payload(stored), of: [key]) { continuation.resume(returning: $0) }
            }
            return state?.declared["cents"]?.text
        }
        // Three traps reach the limit for one key.
        for _ in 0..<3 { #expect(await cents(#"{"euros":1e30}"#, key: "a") == nil) }
        #expect(await cents(#"{"$apusVersion":1,"cents":7}"#, key: "a") == "7")
        #expect(await cents(#"{"euros":2}"#, key: "b") == "200")
    }
}
