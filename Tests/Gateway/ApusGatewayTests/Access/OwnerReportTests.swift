import ApusBase
import ApusGateway
import ApusProtocol
import Synchronization
import TestSupport
import Testing

@Suite("The owner's report of its latest notice", .timeLimit(.minutes(2))) struct OwnerReportTests {
    enum Report: CaseIterable {
        case longQuiet, recentNotice
        /// Release 0.8 to 0.10 does not report a time.
        case withoutTime
        /// A release before 0.8 rejects the subscription.
        case unsupported
    }

    @Test("A232: an event waits for the report, and for a second check if needed", arguments: Report.allCases)
    func eventWaitsForReport(_ report: Report) async throws {
        let callCount = Atomic(0)
        var configuration = GatewayConfiguration()
        configuration.access.authorizers["counter"] = { _, _, reply in
            let isFirst = callCount.add(1, ordering: .relaxed).newValue == 1
            reply(isFirst ? nil : ActorError(.forbidden, "removed"))
        }
        try await RunningGateway.with(configuration) { running in
            let actor = counter("a")
            let connection = try await running.connect()
            #expect(try await connection.request("GET", "/actors/counter/a/events/changed").status == 200)
            running.service.broadcast("changed", of: actor, Payload("7"))
            let event = AccessNotice.event
            switch report {
            case .longQuiet: running.service.broadcast(event, of: actor, Payload("3600000000"))
            case .recentNotice: running.service.broadcast(event, of: actor, Payload("0"))
            case .withoutTime: running.service.broadcast(event, of: actor, Payload("[]"))
            case .unsupported:
                running.service.endSubscriptions(event, of: actor, ActorError(.eventUnknown, "unknown"))
            }
            running.service.endSubscriptions("changed", of: actor, .moved)
            var chunks: [String] = []
            while let count = Int(try await connection.takeLine(), radix: 16), count > 0 {
                chunks.append(String(decoding: try await connection.take(count + 2), as: UTF8.self))
            }
            let needsSecondCheck = report == .recentNotice || report == .withoutTime
            #expect(chunks.joined().contains("data: 7") == !needsSecondCheck)
            #expect(callCount.load(ordering: .relaxed) == (needsSecondCheck ? 2 : 1))
        }
    }
}
