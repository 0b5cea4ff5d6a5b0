import CApusTraps
import Foundation
import Synchronization

/// A trap that has stopped a thread permanently.
@usableFromInline
package struct Trap: Sendable {
    var signal: Int32
    /// Whether memory may be corrupted, so that the process must exit after recording the trap.
    package var isFatal: Bool
    /// Whether the code was isolated to a Swift actor, whose other callers now wait forever.
    let holdsSwiftActor: Bool
    /// Code addresses on the stack, innermost first.
    private var addresses: [UInt]
    /// The functions in user code that led to the trap. Empty until `symbolized` is called.
    private var sourceLocation = ""
    /// The compiler's name for the check that failed.
    private var failedCheck: String?

    private static let shownFramesMax = 4
    private static let checkPrefix = "Swift runtime failure: "
    /// The root directory of the Apus sources. Frames under it are omitted from trap reports.
    private static let engineSources = String(
        #filePath.dropLast("Actors/ApusExecutor/Traps/Trap.swift".count))

    init(of thread: UnsafeMutablePointer<apus_actor_thread>) {
        signal = thread.pointee.signal
        isFatal = thread.pointee.is_fatal
        holdsSwiftActor = thread.pointee.holds_swift_actor
        addresses = (0..<thread.pointee.frame_count).map { apus_thread_frame(thread, $0) }
    }

    var description: String { sourceLocation.isEmpty ? cause : "\(cause), \(sourceLocation)" }

    private var cause: String {
        if let failedCheck { return failedCheck }
        return switch signal {
        case SIGILL, SIGTRAP:
            "a Swift runtime check failed, such as unwrapping nil, an overflow or an index out of range"
        case SIGABRT where isFatal: "the process was aborted; memory may be corrupted"
        case SIGABRT: "a cast or an assertion failed"
        case SIGFPE: "division by zero"
        case SIGSEGV where !isFatal: "stack overflow, possibly from infinite recursion"
        default: "signal \(signal); memory may be corrupted"
        }
    }

    /// Symbolizes the stack. This can take seconds, so do not call it on a shard or on the watchdog.
    func symbolized() -> Trap {
        guard !addresses.isEmpty else { return self }
        var trap = self
        // Use a shorter deadline for a fatal trap, which must be recorded within the five seconds before the
        // process exits.
        let deadline = SystemClock.uptimeMicros + (isFatal ? 2_000_000 : 5_000_000)
        guard let frames = Symbolizer.frames(at: addresses, deadline: deadline), !frames.isEmpty else {
            trap.sourceLocation =
                Self.formatFrames(addresses.map(SourceFrame.init(exported:)), count: 8)
                + " (file names require an unstripped binary, and llvm-symbolizer or addr2line)"
            return trap
        }
        if let first = frames.first?.function, first.hasPrefix(Self.checkPrefix) {
            trap.failedCheck = String(first.dropFirst(Self.checkPrefix.count))
        }
        let own = frames.filter(Self.isUserCode)
        trap.sourceLocation = Self.formatFrames(own.isEmpty ? frames : own, count: Self.shownFramesMax)
        return trap
    }

    /// Symbolizes the stack on a new thread, and calls `body` on that thread with the result. If no thread
    /// can start, it calls `body` at once, without symbols.
    func symbolize(then body: @escaping @Sendable (Trap) -> Void) {
        Self.symbolizingCount.add(1, ordering: .relaxed)
        let isStarted: Bool = SystemThread.startIfPossible(name: "apus-symbols") {
            body(symbolized())
            Self.symbolizingCount.subtract(1, ordering: .releasing)
        }
        guard !isStarted else { return }
        body(self)
        Self.symbolizingCount.subtract(1, ordering: .releasing)
    }

    private static let symbolizingCount = Atomic<Int>(0)

    /// Whether any trap is still being symbolized, and so has not been reported yet.
    static var isSymbolizing: Bool { symbolizingCount.load(ordering: .acquiring) > 0 }

    private static func isUserCode(_ frame: SourceFrame) -> Bool {
        let library = ["<compiler-generated>", ".swiftinterface", "/stdlib/public/", "/swift-foundation/"]
        return frame.line > 0 && !frame.path.hasPrefix(engineSources)
            && !library.contains { frame.path.contains($0) }
    }

    private static func formatFrames(_ frames: [SourceFrame], count: Int) -> String {
        var seen: Set<SourceFrame> = []
        // Remove the duplicate frames that recursion produces.
        let texts = frames.filter { seen.insert($0).inserted }.prefix(count).map { frame in
            let file = frame.path.split(separator: "/").last ?? ""
            return frame.function.prefix(200) + (frame.line > 0 ? " at \(file):\(frame.line)" : "")
        }
        return "in " + texts.joined(separator: ", called from ")
    }
}
