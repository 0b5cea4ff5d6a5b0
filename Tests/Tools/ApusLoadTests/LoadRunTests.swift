#if SYSTEM_TIER
import ApusBase
import ApusCLI
import ApusGateway
import ApusProtocol
import ApusServer
import Foundation
import Logging
import ApusOutsideWorldServer
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusLoad
@testable import ApusExampleActors

/// A counter service that can duplicate or lose an increment, or drop responses.
private final class FaultyService: ActorService {
    enum Fault {
        case none, doubles, loses, omitsActors
        /// Executes requests that have an idempotency key, but replaces every second response with a `moved`
        /// error.
        case dropsResponses
    }

    private let wrappedService = FakeActorService()
    private let fault: Fault
    private let count = Atomic<Int>(0)
    private let keyedRequestCount = Atomic<Int>(0)

    init(_ fault: Fault) { self.fault = fault }

    var kinds: [String] { wrappedService.kinds }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        if fault == .dropsResponses, case .key = request.identity,
            keyedRequestCount.add(1, ordering: .relaxed).newValue % 2 == 1
        {
            return wrappedService.submit(request) { _ in reply(.failure(.moved)) }
        }
        let token = wrappedService.submit(request, reply: reply)
        guard case .action(let name, let input) = request.operation, name == "increment" else { return token }
        guard count.add(1, ordering: .relaxed).newValue == 50, fault == .doubles || fault == .loses else {
            return token
        }
        var again = request
        again.identity = nil
        if fault == .loses { again.operation = .action(name, input: Payload("-" + input.text)) }
        wrappedService.submit(again) { _ in }
        return token
    }

    func abandon(_ token: RequestToken) { wrappedService.abandon(token) }
    func events(of kind: ActorKind) throws(ActorError) -> [String] { try wrappedService.events(of: kind) }
    func status() async -> Payload { await wrappedService.status() }
    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        if fault == .omitsActors { return ActorPage().document }
        return try await wrappedService.list(kind: kind, after: after, limit: limit)
    }
}

@Suite("A load on a real socket", .systemTier)
struct LoadRunTests {
    private var quietLogger: Logger {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        return logger
    }

    private var settings: LoadSettings {
        var settings = LoadSettings()
        settings.counterCount = 7
        settings.concurrency = 16
        settings.operationsMax = 400
        return settings
    }

    @Test("A13 W33 W60 W30 R17: a real node passes with all operation types")
    func aNodePasses() async throws {
        let directory = NSTemporaryDirectory() + "apus-load-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let world = try await OutsideWorldServer.start(port: 0)
        let outside = NodeLocation(host: "127.0.0.1", port: world.port)
        let node = try await Node.start(
            LoadTestRegistry(services: Services(baseURL: outside.description)),
            configuration: NodeConfiguration(dataDirectory: directory, port: 0), logger: quietLogger
        ) { error in Issue.record("the journal failed: \(error)") }
        var settings = settings
        settings.operationsMax = 600
        settings.ordersPercent = 5
        settings.transfersPercent = 25
        settings.keyedPercent = 10
        settings.accountsPerBank = 2
        settings.timerCount = 30
        settings.timersDue = .zero ... .milliseconds(500)
        let report = try await LoadRun(
            settings, nodes: [NodeLocation(host: "127.0.0.1", port: node.port)], outside: outside
        ).run()
        let model = report.model
        #expect(model.acknowledgedCount == 630, "\(model.firstRejection ?? "")")
        #expect(report.violations == LoadFindings())
        #expect(model.orderNumbers.count > 10)
        #expect(model.counters.countersVerified == 7)
        #expect(model.counters.actualTotal == model.counters.acknowledgedTotal)
        let transfers = model.transfers
        #expect(transfers.bankCount == 2 && transfers.count(.paid) > 20 && transfers.count(.overdrawn) > 20)
        #expect(transfers.moneyFound == 400 && transfers.moneyExpected == 400)
        #expect(model.alarms.firedCount == 30 && model.alarms.lateness.count == 30)
        #expect(world.calls.count { $0.path.hasPrefix("/verify/alarms/\(model.keyPrefix)/") } >= 30)
        #expect(report.exitCode == 0)
        try await node.stop()
        try await world.stop()
    }

    @Test("A95: a service whose list omits actors fails")
    func incompleteListFails() async throws {
        let gateway = try await ClientGateway.start(
            service: FaultyService(.omitsActors), host: "127.0.0.1", port: 0, logger: quietLogger)
        var settings = settings
        settings.requestsPercent = 0
        settings.operationsMax = 20
        let report = try await LoadRun(settings, nodes: [NodeLocation(host: "127.0.0.1", port: gateway.port)])
            .run()
        #expect(report.violations.findings.first?.contains("a list omitted") == true)
        await gateway.stop(within: .zero)
    }

    @Test("A paced load without an end is verified when it is finished")
    func finishedLoadIsVerified() async throws {
        let service = FaultyService(.none)
        let gateway = try await ClientGateway.start(
            service: service, host: "127.0.0.1", port: 0, logger: quietLogger)
        var settings = settings
        (settings.requestsPercent, settings.operationsMax, settings.rate) = (0, nil, 100)
        let load = try LoadRun(settings, nodes: [NodeLocation(host: "127.0.0.1", port: gateway.port)])
        async let running = load.run()
        while load.model.withLock({ $0.acknowledgedCount }) < 20 {
            try await Task.sleep(for: .milliseconds(10))
        }
        #expect(load.finish() && !load.finish())
        let report = try await running
        // A busy machine can only lower the rate.
        #expect(report.exitCode == 0 && report.throughput <= 106)
        #expect(report.model.counters.countersVerified == 7)
        await gateway.stop(within: .zero)
    }

    @Test("A service that duplicates or loses an increment fails", arguments: [0, 1, 2])
    func aFaultIsFound(number: Int) async throws {
        let fault = [FaultyService.Fault.none, .doubles, .loses][number]
        let gateway = try await ClientGateway.start(
            service: FaultyService(fault), host: "127.0.0.1", port: 0, logger: quietLogger)
        var settings = settings
        settings.requestsPercent = 0
        let report = try await LoadRun(settings, nodes: [NodeLocation(host: "127.0.0.1", port: gateway.port)])
            .run()
        #expect(report.model.acknowledgedCount == 400)
        #expect(report.violations.duplicateCount == (fault == .doubles ? 1 : 0), "\(report.violations)")
        // The exact count varies, because one lost increment can cause later increments to be reported as
        // lost too.
        #expect((report.violations.lostCount > 0) == (fault == .loses), "\(report.violations)")
        #expect(report.exitCode == (fault == .none ? 0 : 1))
        await gateway.stop(within: .zero)
    }

    @Test("A13: a request without a response is retried with the same key and applied once")
    func unansweredRequestIsAppliedOnce() async throws {
        let gateway = try await ClientGateway.start(
            service: FaultyService(.dropsResponses), host: "127.0.0.1", port: 0, logger: quietLogger)
        var settings = settings
        settings.operationsMax = 150
        settings.requestsPercent = 0
        settings.keyedPercent = 40
        let report = try await LoadRun(settings, nodes: [NodeLocation(host: "127.0.0.1", port: gateway.port)])
            .run()
        #expect(report.model.acknowledgedCount == 150 && report.model.unknownCount == 0)
        #expect(report.violations == LoadFindings())
        #expect(report.model.counters.actualTotal == report.model.counters.acknowledgedTotal)
        await gateway.stop(within: .zero)
    }

    @Test("The report lists findings")
    func theReportListsFindings() async throws {
        let gateway = try await ClientGateway.start(
            service: FaultyService(.doubles), host: "127.0.0.1", port: 0, logger: quietLogger)
        var settings = settings
        settings.requestsPercent = 0
        var report = try await LoadRun(settings, nodes: [NodeLocation(host: "127.0.0.1", port: gateway.port)])
            .run()
        report.command = "apus-load --seed 1"
        await gateway.stop(within: .zero)
        let text = report.lines(.plain).joined(separator: "\n")
        for words in [
            "calls", "latency p99", "throughput", "doubled: counter/load-1", "expected", "FAILED: not",
            "to repeat this test: apus-load --seed 1",
        ] {
            #expect(text.contains(words), "\(text)")
        }
        let members = try JSONSlice.members(of: report.json.span)
        #expect(members["doubled"]?.integer(in: report.json.span) == 1)
        #expect(members["linearizable"]?.boolean(in: report.json.span) == true)
        #expect(members["verdict"]?.string(in: report.json.span) == "failed")
    }
}
#endif
