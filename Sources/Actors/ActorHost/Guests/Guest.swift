import CGuests

#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

/// Code of the node's users that runs on a shard's threads: the run of an actor, the effect of a step, an
/// asynchronous action.
///
/// Its tasks have it as their executor, so a shard knows of each piece of work whose code it is, also in
/// task groups and after awaits.
protocol Guest: TaskExecutor {
    /// Whose code it is.
    var culprit: LiveActor { get }
    /// For people: which code of which actor it is.
    func describe(isTurn: Bool) -> String
    /// How long one piece of it may hold a thread before the actor is given up; nil: something else limits
    /// it.
    func holdMax(isTurn: Bool) -> Duration?
    /// The shard goes on with another thread, while one piece of it has its own. Called on the shard.
    func detached()
    /// One piece of it holds its thread for good. Called on the shard, which goes on with another thread.
    func lost(_ loss: GuestLoss, isTurn: Bool)
}

extension Guest {
    func detached() {}
}

/// How a thread was lost to a guest.
enum GuestLoss {
    /// Its code has trapped.
    case trapped(Trap)
    /// It held the thread for longer than it may.
    case held(Duration)

    /// For people.
    var description: String {
        switch self {
        case .trapped(let trap): "trapped: \(trap.description)"
        case .held(let limit): "blocked a thread for more than \(limit)"
        }
    }
}

/// Why a thread will never go on.
struct Trap: Sendable {
    var signal: Int32
    /// Functions, or places in the program that `addr2line` knows; innermost first.
    var place: String
    /// The process may be damaged, and ends.
    var isFatal: Bool

    /// For people.
    var description: String { place.isEmpty ? cause : "\(cause), at \(place)" }

    private var cause: String {
        switch signal {
        case SIGILL, SIGTRAP: "a Swift runtime check failed, such as an overflow or an index out of range"
        case SIGABRT: "a cast or an assertion failed"
        case SIGFPE: "division by zero"
        case SIGSEGV where !isFatal: "stack overflow, possibly from infinite recursion"
        default: "signal \(signal); memory may be corrupted"
        }
    }

    init(of thread: UnsafeMutablePointer<apus_guest_thread>) {
        signal = thread.pointee.signal
        isFatal = thread.pointee.is_fatal
        place = withUnsafeTemporaryAllocation(of: CChar.self, capacity: 1_024) { text in
            apus_guest_describe(thread, text.baseAddress, text.count)
            return text.baseAddress.map { String(cString: $0) } ?? ""
        }
    }
}

/// One time that a guest has a thread, without a reference count: who enters keeps it alive until it leaves.
struct GuestVisit {
    unowned(unsafe) let guest: any Guest
    /// Whether it is synchronous code on which the host's code waits, such as a turn.
    var isTurn = false

    /// Keeps the actor alive until it is released, and the guest if that is another one.
    func keep() -> (actor: Unmanaged<LiveActor>, other: Unmanaged<AnyObject>?) {
        let actor = guest.culprit
        return (Unmanaged.passRetained(actor), guest === actor ? nil : Unmanaged.passRetained(guest))
    }
}
