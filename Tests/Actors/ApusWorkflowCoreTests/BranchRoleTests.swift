import ApusWorkflowCore
import Testing

@Suite("The roles of a race's branches")
struct BranchRoleTests {
    private func entry(_ branches: [BranchRecord]) -> HistoryEntry {
        HistoryEntry(sequence: 1, path: HistoryPath([.name("a")]), recordedAt: 2, operation: .race(branches))
    }

    private func decodedRoles(
        winner: String, _ json: String, loser: String, storesRoles: Bool
    ) throws -> [BranchRole] {
        let stored: HistoryEntry = entry([
            BranchRecord(name: winner, outcome: .completed(value: Array(json.utf8)), storesRole: storesRoles),
            BranchRecord(name: loser, outcome: .cancelled, storesRole: storesRoles),
        ])
        guard case .race(let branches) = try HistoryEntry.decode(stored.encoded()).operation else {
            return []
        }
        return branches.map(\.role)
    }

    @Test("A race with roles has its golden bytes in entry version 22")
    func goldenBytes() throws {
        let race: HistoryEntry = entry([
            BranchRecord(name: "b", outcome: .completed(value: [49]), role: .failedBody, storesRole: true),
            BranchRecord(name: "c", outcome: .cancelled, role: .timer, storesRole: true),
        ])
        let head: [UInt8] = [22, 1, 1, 0, 1, 97, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0]
        let golden: [UInt8] = head + [10, 2, 1, 98, 0, 1, 49, 2, 1, 99, 2, 3]
        #expect(race.encoded() == golden)
        #expect(try HistoryEntry.decode(golden) == race)
        #expect(throws: (any Error).self) { try HistoryEntry.decode(golden.dropLast() + [5]) }
    }

    @Test("Only an older entry gets its roles from its names and its value")
    func olderEntryGetsRoles() throws {
        let cases: [(winner: String, json: String, loser: String, roles: [BranchRole])] = [
            ("work", #"{"finished":{"_0":1}}"#, "timer", [.body, .timer]),
            ("work", #"{"failed":{"_0":{}}}"#, "stop", [.failedBody, .stop]),
            ("work", #"{"rejected":{"_0":{}}}"#, "timer", [.failedBody, .timer]),
            ("stop", #"{"stopped":{"_0":true}}"#, "work", [.stop, .body]),
            ("stop", #""refund order 7""#, "work", [.branch, .branch]),
            ("halt", #"{"stopped":{"_0":true}}"#, "work", [.branch, .branch]),
        ]
        for (winner, json, loser, roles) in cases {
            #expect(try decodedRoles(winner: winner, json, loser: loser, storesRoles: false) == roles)
            #expect(
                try decodedRoles(winner: winner, json, loser: loser, storesRoles: true) == [.branch, .branch])
        }
    }
}
