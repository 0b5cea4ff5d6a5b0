import Foundation

/// Search limits. Set the environment variables to search further or to reproduce a failure.
enum Budget {
    /// The state limit for scopes that are too large to search exhaustively.
    static let statesMax = environmentNumber("APUS_MODEL_STATES") ?? 800_000
    static let walkCount = environmentNumber("APUS_MODEL_WALKS") ?? 20000
    static let seed = environmentNumber("APUS_MODEL_SEED").map { UInt64($0) } ?? 1
    /// Whether to print the counterexample for each disabled rule.
    static let printsTraces = ProcessInfo.processInfo.environment["APUS_MODEL_TRACES"] != nil

    private static func environmentNumber(_ name: String) -> Int? {
        ProcessInfo.processInfo.environment[name].flatMap { Int($0) }
    }
}
