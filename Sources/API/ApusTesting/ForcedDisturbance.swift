import Foundation

/// A disturbance that `Scripts/test-disturbed` applies to every test host of a process.
///
/// The hosts write their reports to the standard error stream, where the script assigns them to the running
/// test.
package enum ForcedDisturbance: Sendable {
    /// Each workflow replays whenever it reaches a new operation.
    case replay
    /// Each host crashes once.
    case crash(afterRecords: Int)

    /// The value of `APUS_TEST_DISTURBANCE`, which is `replay` or a number of records.
    private static let current: ForcedDisturbance? = {
        guard let setting = ProcessInfo.processInfo.environment["APUS_TEST_DISTURBANCE"] else { return nil }
        if setting == "replay" { return .replay }
        return Int(setting).map { .crash(afterRecords: $0) }
    }()

    /// Returns the value of `HostSettings.replayAudit` for a new host.
    package static func makeReplayAudit() -> (@Sendable (String) -> Void)? {
        guard case .replay? = current else { return nil }
        report("applied")
        return { report("finding \($0)") }
    }

    /// The number of records after which a new store crashes.
    package static var recordsBeforeCrash: Int? {
        guard case .crash(let records)? = current else { return nil }
        return records
    }

    /// Reports that a host restarts, if its store has reached the forced crash point.
    package static func reportRestart(from store: MemoryStore) {
        if recordsBeforeCrash != nil, store.hasReachedCrashPoint { report("applied") }
    }

    private static func report(_ text: String) {
        FileHandle.standardError.write(Data("\ndisturbance: \(text)\n".utf8))
    }
}
