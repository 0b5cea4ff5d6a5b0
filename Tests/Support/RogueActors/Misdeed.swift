import Foundation
import Synchronization

/// The effect of a bug in user code on its thread.
public enum Misdeed: String, Codable, Sendable, CaseIterable {
    case overflow, index, missing, cast, recursion, growingRecursion, endless, blocking
    /// Writes where it must not.
    case wild

    /// The bugs that do not end the process. Only Linux contains failed casts and stack overflows.
    #if os(Linux)
    public static let survived: [Misdeed] = allCases.filter { $0 != .wild }
    #else
    public static let survived: [Misdeed] = [.overflow, .index, .missing, .endless, .blocking]
    #endif

    /// Whether the code would eventually continue.
    public var isHold: Bool { self == .endless || self == .blocking }

    /// - Parameter bugFix: ends an endless loop after all, so that it does not outlive its test.
    func happen(_ bugFix: Rogue.BugFix) {
        switch self {
        case .overflow: Self.sink.store(Int.max - 1 + Self.one + Self.one, ordering: .relaxed)
        case .index: Self.sink.store([7][Self.one + 4], ordering: .relaxed)
        case .missing:
            let nothing: Int? = Self.one == 1 ? nil : 1
            Self.sink.store(nothing!, ordering: .relaxed)
        case .cast:
            let value: any Sendable = "text"
            Self.sink.store(value as! Int, ordering: .relaxed)
        case .recursion: Self.sink.store(Self.deeper(Self.one), ordering: .relaxed)
        case .growingRecursion: Self.sink.store(Self.deeper([Self.one]), ordering: .relaxed)
        case .endless: while !bugFix.isDone.load(ordering: .relaxed) { Self.sink.add(1, ordering: .relaxed) }
        case .wild: UnsafeMutablePointer<Int>(bitPattern: 8 * Self.one)?.pointee = 1
        case .blocking: Thread.sleep(forTimeInterval: bugFix.blockingSeconds)
        }
    }

    static let sink = Atomic<Int>(0)
    /// 1, without the compiler's knowing.
    static var one: Int { CommandLine.argc > 0 ? 1 : 0 }

    @inline(never) private static func deeper(_ depth: Int) -> Int {
        depth == 0 ? 0 : deeper(depth + 1) &+ one
    }

    /// Needs memory for each call, like most recursion in Swift.
    @inline(never) private static func deeper(_ path: [Int]) -> Int {
        let next = path.map { $0 &+ one }
        return next.isEmpty ? 0 : deeper(next) &+ next[0]
    }
}

/// The ways into users' code.
public enum Entrance: String, Codable, Sendable, CaseIterable {
    case onCreate, onWake, onSleep, onDestroy
    case action, query, asyncAction, asyncActionTurn
    case body, branch, turn, effect, effectGroup, commit, retryIf, rollback
    case decodedMessage, encodedResult
}
