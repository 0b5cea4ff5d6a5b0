import ApusBase
import ApusGateway
import ApusProtocol
import Logging
import Synchronization
import TestSupport
import Testing

/// A cluster whose map never changes, so a long poll ends only with its connection.
private final class StaticCluster: ClusterAdministration {
    let recordedOperations = Mutex<[ClusterOperation]>([])
    let endedPollCount = Mutex(0)

    func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload {
        recordedOperations.withLock { $0.append(operation) }
        guard case .map(_, let waitMillis) = operation, waitMillis > 0 else { return Payload("{}") }
        try? await Task.sleep(for: .seconds(3600))
        endedPollCount.withLock { $0 += 1 }
        throw .stopping
    }
}

@Suite("Routing map requests", .timeLimit(.minutes(1))) struct MapRequestTests {
    @Test("A60: map long polls over WebSocket are limited and do not delay a stop")
    func longPollsAreLimited() async throws {
        let cluster = StaticCluster()
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        let service = FakeActorService()
        let gateway = try await ClientGateway.start(
            service: service, cluster: cluster, host: "127.0.0.1", port: 0, logger: logger)
        let socket = try await RawWebSocket(RunningGateway(service: service, gateway: gateway))
        try await socket.send(.map(id: 1, after: 7, waitMillis: 0))
        #expect(try await socket.takeText() == #"{"type":"reply","id":1,"document":{}}"#)
        for id in 2...6 { try await socket.send(.map(id: UInt64(id), after: 7, waitMillis: 1 << 40)) }
        // The fifth long poll is rejected. The first four wait, with their timeouts capped at the protocol's
        // maximum.
        let refusal = try ServerFrame.decode(Array(try await socket.takeText().utf8))
        #expect(refusal == .error(id: 6, .overloaded))
        let limit = ClientWire.mapWaitMillisMax
        let waiting = ClusterOperation.map(after: 7, waitMillis: limit)
        #expect(
            cluster.recordedOperations.withLock { $0 } == [.map(after: 7, waitMillis: 0)]
                + Array(repeating: waiting, count: cluster.recordedOperations.withLock { $0.count } - 1))
        // The stop timeout exceeds the test's time limit, so the test passes only if stopping ends the long
        // polls.
        await gateway.stop(within: .seconds(3000))
        while cluster.endedPollCount.withLock({ $0 }) < 4 { await Task.yield() }
    }
}
