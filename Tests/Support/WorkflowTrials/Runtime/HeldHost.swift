import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization
import TestSupport
import Testing

/// Collects replies and events in order of arrival.
final class ArrivalLog: Sendable {
    private let storage = Mutex<[String]>([])
    func note(_ text: String) { storage.withLock { $0.append(text) } }
    var all: [String] { storage.withLock { $0 } }
}

/// A test host whose store can delay commits.
struct HeldHost: Sendable {
    let store = HeldStore()
    let clock = ManualClock()
    let host: ActorHost
    let arrivals = ArrivalLog()
    let address: ActorAddress

    init(
        idle: Duration = .seconds(1_000_000_000), liveActorsMax: Int = 50_000,
        _ script: @escaping LabActor.Script = { _, _ in },
        capacity: (running: Int, resident: Int) = (10_000, 1_024), queueWindowBytes: Int = 1 << 20,
        loadedKeysMax: Int = HostSettings().loadedKeysMax
    ) throws {
        var logger = Logger(label: "held")
        logger.logLevel = .critical
        address = try Self.address("a")
        var settings = HostSettings(shards: 1, liveActorsMax: liveActorsMax, idleOverride: idle)
        settings.observerThrottleInterval = .zero
        settings.runningStepsMax = capacity.running
        settings.residentWaitersMax = capacity.resident
        settings.queueWindowBytesMax = queueWindowBytes
        settings.loadedKeysMax = loadedKeysMax
        host = ActorHost(
            kinds: try RegistryReader.kinds(of: Lab(EffectLog(), script)), store: store, clock: clock,
            settings: settings, logger: logger
        ) { _ in }
        clock.onAdvance { [host] in host.clockDidAdvance() }
    }

    static func address(_ key: String) throws -> ActorAddress {
        ActorAddress(kind: try ActorKind("lab"), key: try ActorKey([key]))
    }

    @discardableResult
    func submit(
        _ name: String, _ operation: ActorRequest.Operation, key: String = "a",
        as identity: RequestIdentity? = nil, timeLeftMillis: UInt64? = nil
    ) throws -> RequestToken {
        let request = ActorRequest(
            target: try Self.address(key), operation: operation, identity: identity,
            timeLeftMillis: timeLeftMillis)
        return host.submit(request) { [arrivals] result in
            switch result {
            case .success(.output(let output)): arrivals.note("\(name): \(output.text)")
            case .success(.document(let text)), .success(.created(_, let text)):
                let state =
                    text.text.contains(#""count":"#)
                    ? text.text.split(separator: #""count":"#)[1].prefix(1) : ""
                arrivals.note("\(name): \(state)")
            case .success(let reply): arrivals.note("\(name): \(reply)")
            case .failure(let error): arrivals.note("\(name): \(error.group).\(error.code)")
            }
        }
    }

    /// Waits until the host has processed its queued work.
    func settle() async { await host.settle() }

    /// Waits for at least `count` replies and events, and returns all of them.
    func arrivals(_ count: Int) async -> [String] {
        #expect(await eventually { arrivals.all.count >= count })
        await settle()
        return arrivals.all
    }
}
