import ApusBase
import ApusProtocol
import ApusTransport
import NIOHTTP1
import Synchronization

extension LoadRun {
    private static let listedCountersMax: Int = 200

    /// Lists the test's counters through each node in turn, until the task is cancelled.
    func checkLists() async {
        for round in 0... {
            await checkList(through: httpClients[round % httpClients.count])
            do {
                try await Task.sleep(for: .milliseconds(500))
            } catch {
                return
            }
        }
    }

    /// Records a violation if a successful list omits a counter whose write was acknowledged before (A95).
    func checkList(through client: HTTPCaller) async {
        let written: [Int] = model.withLock { $0.counters.sampleOfWritten }
        guard !written.isEmpty else { return }
        let path = "/actors?kind=counter&after=counter/\(keyPrefix)&limit=\(Self.listedCountersMax)"
        // An error is a correct result during a fault.
        let reply = try? await client.send(.GET, path, headers: [], body: [], timeout: .seconds(30))
        guard let reply, reply.isSuccess, let page = try? ActorPage(Payload(reply.body)) else { return }
        let expected: [ActorAddress] = written.compactMap { try? address("counter", $0) }
        guard let missing = Set(expected).subtracting(page.actors.map(\.address)).min() else { return }
        if page.hasMore, page.actors.allSatisfy({ $0.address < missing }) { return }
        model.withLock { $0.violations.recordNonlinearizable("a list omitted \(missing)") }
    }
}
