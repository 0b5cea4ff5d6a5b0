import Apus
import ApusBase
import ApusExecutor
import ApusRuntime
import Foundation
import Logging

extension Logger {
    /// Returns the test's logger, or a default that logs only errors.
    static func forTests(_ given: Logger?) -> Logger {
        if let given { return given }
        var quiet = Logger(label: "apus.test")
        quiet.logLevel = .error
        return quiet
    }
}

extension RegistryReader {
    /// Returns a registry's kinds, after the check of its declarations that a node performs when it starts.
    static func kinds(
        of registry: some Registry, reportingTo logger: Logger
    ) throws -> [any ActorKindDefinition] {
        let found: [any ActorKindDefinition] = try kinds(of: registry)
        // The default logger of a test shows only errors.
        for warning in try NearMisses.check(registry, kinds: found) { logger.error("\(warning)") }
        return found
    }
}

extension HostSettings {
    /// Settings with one shard and no real-time delays.
    static var forTests: HostSettings {
        var settings = HostSettings(shards: 1, stepStopTimeout: .zero)
        settings.observerThrottleInterval = .zero
        settings.replayAudit = ReplayAuditSink.report ?? ForcedDisturbance.makeReplayAudit()
        settings.isFirstProgram = true
        settings.workflowWarningLevel = .error
        // Paging saves no memory with an in-memory store.
        settings.residentWaitersMax = .max
        return settings
    }
}

extension ManualClock {
    convenience init(startingAt date: Date) { self.init(start: Timestamp(date).rawValue) }
}
