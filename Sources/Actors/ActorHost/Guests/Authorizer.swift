import AccessCore
import Apus
import CApusGuests
import ClientProtocol
import DequeModule
import Logging
import Synchronization

/// Runs the `authorize` of one kind on a thread of its own, so that a trap or an endless loop in it refuses a
/// request and stops neither connections nor shards. The threads end when no request comes.
package final class Authorizer: Sendable {
    private struct Question: Sendable {
        var caller: Caller
        var request: AccessRequest
        var reply: @Sendable (ActorError?) -> Void
    }

    private struct State {
        /// The first one is being decided. A connection has one here at most.
        var questions = Deque<Question>()
        var answered: UInt64 = 0
        /// nil: no thread runs.
        var worker: Worker?
        /// Threads that were given up and have not come back, by the name of the caller.
        var lost: [String?: Int] = [:]
    }

    private final class Worker: Sendable {
        let parker = Parker()
        /// The description of the thread. A thread that is lost keeps its worker.
        let thread = Atomic<UInt>(0)

        deinit { apus_guest_free(.init(bitPattern: thread.load(ordering: .acquiring))) }

        var trap: Trap? {
            UnsafeMutablePointer<apus_guest_thread>(bitPattern: thread.load(ordering: .acquiring))
                .flatMap { $0.pointee.signal == 0 ? nil : Trap(of: $0) }
        }
    }

    private static let lostByCallerMax = 3
    private static let lostMax = 32
    private static let tickMicros: UInt64 = 20_000
    /// How long one decision may take. Ticks are counted, so a pause of the process refuses nobody.
    private static let ticksMax = 50

    private let kind: String
    private let rule: AuthorizeRule
    private let logger: Logger
    private let state = Mutex(State())

    /// - Returns: nil for a kind without `authorize`.
    package init?(_ kind: any ActorKindDefinition, logger: Logger) {
        guard let rule = kind.authorize else { return nil }
        (self.kind, self.rule, self.logger) = (kind.name, rule, logger)
        apus_guests_install()
    }

    /// - Parameter reply: called once, on any thread, with the refusal or nil.
    package func ask(
        _ caller: Caller, _ request: AccessRequest, _ reply: @escaping @Sendable (ActorError?) -> Void
    ) {
        state.withLock { state in
            state.questions.append(Question(caller: caller, request: request, reply: reply))
            if let worker = state.worker { worker.parker.unpark() } else { state.worker = startWorker() }
        }
    }

    private func startWorker() -> Worker {
        let worker = Worker()
        Thread.start(name: "apus-authorize") { self.work(worker) }
        Thread.start(name: "apus-authorize") { self.watch(worker) }
        return worker
    }

    private func work(_ worker: Worker) {
        guard let thread = apus_guest_register() else { return }
        apus_guest_keep_reserve(thread)
        defer { apus_guest_retire(thread) }
        worker.thread.store(UInt(bitPattern: thread), ordering: .releasing)
        while let (next, lost) = state.withLock({ $0.worker === worker ? ($0.questions.first, $0.lost) : nil }
        ) {
            guard let next else {
                worker.parker.park(micros: nil)
                continue
            }
            let isBarred =
                lost[next.caller.name, default: 0] >= Self.lostByCallerMax
                || lost.values.reduce(0, +) >= Self.lostMax
            let refusal = isBarred ? failure : decide(next, on: thread)
            let answered = state.withLock { state -> Question? in
                guard state.worker === worker else {
                    // It was slow, and has cost no thread after all.
                    let count = state.lost[next.caller.name, default: 0]
                    state.lost[next.caller.name] = count > 1 ? count - 1 : nil
                    return nil
                }
                state.answered += 1
                return state.questions.popFirst()
            }
            answered?.reply(refusal)
        }
    }

    private func decide(
        _ question: Question, on thread: UnsafeMutablePointer<apus_guest_thread>
    ) -> ActorError? {
        thread.pointee.visit = 1
        defer { thread.pointee.visit = 0 }
        do {
            if try rule(question.caller, question.request) { return nil }
            return ActorError(
                "forbidden", "kind \(kind) does not authorize this caller to make this request",
                group: "access")
        } catch let error as ActorError { return error } catch {
            // The description of an error is users' code, the log is not.
            let text = "\(error)"
            thread.pointee.visit = 0
            logger.error("`authorize` of \(kind) failed: \(text)")
            return failure
        }
    }

    /// Ends a worker that has trapped, is stuck, or has had nothing to do for as long.
    private func watch(_ worker: Worker) {
        let pause = Parker()
        var (seen, ticks) = ((UInt64.max, true), 0)
        while true {
            pause.park(micros: Self.tickMicros)
            let trap = worker.trap
            let (isOver, question) = state.withLock { state -> (Bool, Question?) in
                let now = (state.answered, state.questions.isEmpty)
                (seen, ticks) = (now, now == seen ? ticks + 1 : 0)
                guard trap != nil || ticks >= Self.ticksMax else { return (false, nil) }
                let question = state.questions.popFirst()
                if let question { state.lost[question.caller.name, default: 0] += 1 }
                state.worker = state.questions.isEmpty ? nil : startWorker()
                return (true, question)
            }
            guard isOver else { continue }
            guard let question else { return worker.parker.unpark() }
            let located = trap?.located()
            let loss = located.map(GuestLoss.trapped) ?? .held(.microseconds(Self.tickMicros) * Self.ticksMax)
            logger.critical("`authorize` of \(kind) \(loss.description)")
            if let trap, trap.isFatal { apus_guest_end_process(trap.signal) }
            if trap == nil,
                let thread = UnsafePointer<apus_guest_thread>(
                    bitPattern: worker.thread.load(ordering: .acquiring))
            {
                apus_guest_yield_processor(thread)
            }
            return question.reply(failure)
        }
    }

    private var failure: ActorError {
        ActorError(
            "forbidden", "`authorize` of \(kind) failed; see the node's log for details", group: "access")
    }
}
