import Apus
import Foundation

/// An actor whose bugs end the process, and which also has correct but slow code.
public struct Poison: DurableActor {
    public struct State: DurableState {
        var deed: Deed?
        var count = 0
        public init() {}
    }

    public enum Deed: String, Codable, Sendable {
        case exit, immediateExit, kill, memory, dispatchTrap
        /// Correct code that takes half a second.
        case slow
        /// A correct step that waits for an hour.
        case suspend

        func happen() {
            guard ProcessInfo.processInfo.environment["ROGUE_FIXED"] == nil else { return }
            switch self {
            case .exit: Foundation.exit(3)
            case .immediateExit: _exit(3)
            case .kill: raise(SIGKILL)
            case .memory:
                var blocks: [[UInt8]] = []
                for _ in 0..<50 {
                    blocks.append([UInt8](repeating: 1, count: 4 << 20))
                    usleep(15_000)
                }
                // Take the part of the kernel's out-of-memory killer.
                withExtendedLifetime(blocks) { _ = raise(SIGKILL) }
            case .dispatchTrap:
                DispatchQueue.global().async { fatalError("on another thread") }
                // Swift's crash reporter signals every thread, which ends a single sleep early.
                for _ in 0..<60 { sleep(1) }
            case .suspend: break
            case .slow:
                FileHandle.standardError.write(Data("slow code has started\n".utf8))
                // Sleep in slices, so that a pause of the process does not use up the whole time.
                for _ in 0..<50 { usleep(10_000) }
            }
        }
    }

    /// The default timeout is long, so that the fault ends the process first even on a busy machine.
    public var options: ActorOptions {
        let millis = ProcessInfo.processInfo.environment["ROGUE_TURN_MILLIS"].flatMap { Int($0) } ?? 60_000
        return ActorOptions(turnTimeout: .milliseconds(millis))
    }

    public init() {}

    public struct Actions: Declarations {
        let now = Action<Deed, NoOutput> { (_, deed) -> Void in deed.happen() }
        let later = Action<Deed, NoOutput> { (turn, deed) -> Void in
            turn.schedule(after: .milliseconds(200)) { $0.now(deed) }
        }
        /// Calls an actor that does not exist yet.
        let pass = Action<Deed, NoOutput> { (turn, deed) -> Void in
            turn.call(\RogueRegistry.poison, "target") { $0.now(deed) }
        }
        let add = Action<NoInput, Int> { turn in
            turn.state.count += 1
            return turn.state.count
        }
        public init() {}
    }

    public func onCreate(_ turn: inout Turn<Self>, input: Deed?) { turn.state.deed = input }

    public func run(_ workflow: inout Workflow<Self>) async throws {
        guard let deed = workflow.latestState.deed else { return }
        try await workflow.step("work", timeout: nil) {
            if deed == .suspend { try await Task.sleep(for: .seconds(3_600)) }
            guard deed == .dispatchTrap else { return deed.happen() }
            // Suspend, so that no thread runs this actor's code when the trap occurs.
            await Task.detached {
                usleep(100_000)
                deed.happen()
            }.value
        }
    }
}

/// An actor whose `authorize` hook ends the process.
public struct Gatekeeper: DurableActor {
    public struct Actions: Declarations {
        let open = Action<NoInput, NoOutput> { _ in }
        public init() {}
    }

    public init() {}

    public func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool { exit(3) }
}
