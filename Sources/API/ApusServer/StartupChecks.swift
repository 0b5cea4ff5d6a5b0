import Apus
import ApusRuntime
import Logging

/// The checks of a program before a node serves it.
enum StartupChecks {
    /// Throws if the node would certainly ignore a declaration, and logs the other problems.
    static func perform(
        for registry: some Registry, kinds: [any ActorKindDefinition], settings: HostSettings,
        logger: Logger
    ) async throws {
        let nearMisses: [String] = try NearMisses.check(registry, kinds: kinds)
        let trapWarnings: [String] = settings.handlesTraps ? await TrapChecks.warnings() : []
        for warning in ReflectionChecks.warnings + trapWarnings { logger.warning("\(warning)") }
        for warning in nearMisses { logger.warning("\(warning)") }
        guard linksUnsafeURLSession else { return }
        logger.warning(
            """
            this program links FoundationNetworking, whose URLSession can deadlock when a step times out or \
            is cancelled; use ApusHTTP, or make the request in a detached task
            """)
    }

    /// In Swift 6.3, the cancellation and the completion of a request take two locks in opposite order.
    private static var linksUnsafeURLSession: Bool {
        #if os(Linux) && compiler(<6.4)
        return _typeByName("20FoundationNetworking10URLSessionC") != nil
        #else
        return false
        #endif
    }
}
