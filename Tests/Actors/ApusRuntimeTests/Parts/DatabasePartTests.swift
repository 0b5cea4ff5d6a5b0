import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("The database without a shard")
struct DatabasePartTests {
    private func runMigrations(_ migrations: [SQL]) throws -> (host: FakeHost, failure: (any Error)?) {
        let host = try FakeHost(Workshops(workshop: Workshop(migrations: migrations)))
        var failure: (any Error)? = CancellationError()
        host.parts.database.migrate(isInterrupted: false, host) { failure = $0 }
        return (host, failure)
    }

    private func query(_ json: String, key: String? = nil, _ host: FakeHost) -> String? {
        let query = DatabaseRequest(.query, Payload(json))
        let request = host.request(.database(query), key: key)
        if host.lookUp(request) == .new { host.parts.database.perform(query, request.shardRequest, host) }
        host.commit()
        return request.outcome
    }

    @Test("A failed migration leaves no change")
    func aFailedMigrationLeavesNoChange() throws {
        let (host, failure) = try runMigrations(["CREATE TABLE tools (name TEXT)", "NOT SQL"])
        #expect(failure is DatabaseError)
        #expect(host.pendingByteCount == 0)
        #expect(query(#"{"sql":"SELECT * FROM tools"}"#, host)?.hasPrefix("database.") == true)
    }

    @Test("An operator's SQL writes only if writing is requested, and only once")
    func anOperatorWritesOnlyOnRequestAndOnlyOnce() throws {
        let (host, failure) = try runMigrations(Workshop().migrations)
        #expect(failure == nil)
        #expect(query(#"{"sql":"INSERT INTO tools VALUES ('saw')"}"#, host)?.hasPrefix("database.") == true)
        #expect(host.records.isEmpty)
        for _ in 1...2 {
            _ = query(#"{"sql":"INSERT INTO tools VALUES ('saw')","write":true}"#, key: "k", host)
        }
        #expect(host.records.count == 1)
        #expect(host.result(of: "tools") == "1")
    }
}
