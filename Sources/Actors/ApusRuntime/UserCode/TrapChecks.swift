import Apus
import CApusTraps
import Synchronization

/// Checks the private details of the C library and the Swift runtime on which the handling of traps depends.
///
/// `CApusTraps` runs the checks that need no Swift code, and stops using a detail whose check has failed.
package enum TrapChecks {
    /// Runs the checks, and returns one warning for each lost protection.
    package static func warnings() async -> [String] {
        #if os(Linux)
        apus_assumptions_check()
        if await !recognizesSwiftActors() { apus_assumption_reject(APUS_CURRENT_EXECUTOR) }
        if !followsFramePointers() { apus_assumption_reject(APUS_FRAME_POINTERS) }
        // The `Mutex` of Swift 6.4 records no owner, as the manual states.
        #if compiler(<6.4)
        if !mutexNamesOwner() { apus_assumption_reject(APUS_SWIFT_MUTEX_OWNERS) }
        #endif
        return checks.filter { !apus_assumption_holds($0.assumption) }.map { $0.failure.description }
        #else
        return []
        #endif
    }

    #if os(Linux)
    private struct Check {
        let assumption: apus_assumption
        let failure: FailedSelfCheck

        init(_ assumption: apus_assumption, _ subject: String, _ consequence: String) {
            self.assumption = assumption
            failure = FailedSelfCheck(subject: subject, consequence: consequence)
        }
    }

    private static let checks: [Check] = [
        Check(APUS_ABORT_MESSAGE, "the C library's abort message", "a failed cast in an actor ends the node"),
        Check(
            APUS_LIBRARY_RANGES, "the location of the C library and the allocator",
            "a stack overflow in an actor ends the node"),
        Check(APUS_STREAM_LOCKS, "the C library's stream locks", "a trap inside `print` can end the node"),
        Check(
            APUS_C_MUTEX_OWNERS, "the C library's mutexes",
            "a wait for an `NSLock` that trapped code holds is detected only at its time limit"),
        Check(
            APUS_INITIALIZER_OWNERS, "Swift's initializer locks",
            "a wait for a `static let` that has trapped is detected only at its time limit"),
        Check(
            APUS_SWIFT_MUTEX_OWNERS, "Swift's mutexes",
            "a wait for a `Mutex` that trapped code holds is detected only at its time limit"),
        Check(
            APUS_EXIT_REPLACEMENT, "the replacement of `_exit`",
            "the node cannot directly identify an actor that calls `_exit`"),
        Check(
            APUS_CURRENT_EXECUTOR, "Swift's current executor",
            "the node does not restart when a trap blocks a Swift `actor`"),
        Check(APUS_FRAME_POINTERS, "frame pointers", "trap reports omit the calling functions"),
        Check(APUS_BRIEF_DEMANGLER, "Swift's backtrace demangler", "trap reports use long function names"),
    ]

    private actor SampleActor {
        func isRecognized() -> Bool { apus_thread_is_in_swift_actor() }
    }

    @concurrent private static func recognizesSwiftActors() async -> Bool {
        if apus_thread_is_in_swift_actor() { return false }
        return await SampleActor().isRecognized()
    }

    /// Gives the check a caller that Swift has compiled. The comparison prevents a tail call.
    @inline(never) private static func followsFramePointers() -> Bool {
        apus_frames_matching_unwinder() == APUS_SAMPLE_FRAMES
    }

    private static func mutexNamesOwner() -> Bool {
        let mutex = Mutex(0)
        return withUnsafePointer(to: mutex) { address in
            address.pointee.withLock { _ in apus_futex_names_caller(address) }
        }
    }
    #endif
}
