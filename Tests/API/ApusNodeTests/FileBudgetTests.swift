import ApusBase
import Testing

@testable import ApusServer

@Suite("File budget") struct FileBudgetTests {
    @Test("Stores, connections and the reserve fit the limit", arguments: [256, 512], [3, 72])
    func sharesFitLimit(stores: Int, loops: Int) throws {
        for limit in stride(from: 32, to: 24_000, by: 31) {
            let budget = try FileBudget(
                limit: limit, eventLoopCount: loops, wantedStores: stores, wantedConnections: 20_000)
            let total: Int = budget.storesMax * 2 + budget.connectionsMax + budget.reserve
            #expect(total <= limit)
            #expect(budget.storesMax >= (limit > 4_096 ? stores : 1))
            #expect(budget.connectionsMax >= (limit > 22_000 ? 20_000 : 1))
        }
    }

    @Test("The error names a limit that is too low")
    func errorNamesLimit() {
        let error = #expect(throws: SetupError.self) {
            try FileBudget(limit: 24, eventLoopCount: 3, wantedStores: 256, wantedConnections: 1)
        }
        #expect(error?.description.contains("24 open files") == true)
    }
}
