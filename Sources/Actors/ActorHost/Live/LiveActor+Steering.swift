import Apus
import ByteCoding
import ClientProtocol
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Commands of people. Each is one record, which also notes who gave it.
extension LiveActor {
    func steer(_ steering: Steering, _ request: ShardRequest) {
        touch()
        defer { if lifecycle.isCommandOnly, lifecycle.isActive { leaveHeld() } }
        if answerIfKnown(request) { return }
        do {
            try admission.require(.runs, for: "the \(steering.name) command")
            switch steering.command {
            case .park: park(steering, request)
            case .release: try release(steering, request)
            case .recover: try recover(steering, request)
            case .pause: try pause(steering, request)
            case .resume: try resume(steering, request)
            case .cancel(let undoing): try cancel(steering, request, undoing: undoing)
            case .rewind(let step, let isPreview):
                try rewind(steering, request, to: step, isPreview: isPreview)
            case .readImage(let piece): try readImage(piece, request)
            case .restore(let piece, let source): try restore(piece, from: source, steering, request)
            case .unschedule(let name): unschedule(steering, name, request)
            case .restart(let input): try restart(steering, request, input: input?.bytes)
            }
        } catch {
            shard.answerRead(request, with: .failure(publicError(error, of: steering.name)))
        }
    }

    /// Nothing is to be done.
    func answer(_ request: ShardRequest, _ why: String) {
        let outcome = SteeringOutcome(changed: false, detail: why)
        shard.answerRead(request, with: .success(.output(outcome.document)))
    }

    /// Notes what is done in the run's record.
    /// - Returns: what belongs into the same record, and the reply for when it is committed.
    func note(
        _ steering: Steering, _ request: ShardRequest, _ detail: String
    ) -> (memory: [TurnOperation], tell: () -> Void) {
        run.note(
            SteeringRecord(time: now.rawValue, by: steering.by, command: steering.name, outcome: detail))
        let reply = ActorReply.output(SteeringOutcome(changed: true, detail: detail).document)
        let memory = remember(request.request, .reply(ReplyRecord.encode(reply)))
        return (memory, { request.reply(.success(reply)) })
    }

    /// Asks the run whether it takes a command.
    /// - Returns: nil if there is nothing to do; the request is answered then.
    @discardableResult
    func admit(_ command: RunCore.Command, _ request: ShardRequest) throws(ActorError) -> RunCore.Verdict? {
        let verdict = run.verdict(on: command)
        switch verdict {
        case .perform, .undoFirst: return verdict
        case .nothingToDo(let why):
            answer(request, why)
            return nil
        case .notNow(let step):
            throw ActorError(
                "not_pausable",
                """
                step "\(step)" is in progress and cannot be retried; repeat the command after the step \
                finishes
                """, group: "actor")
        case .impossible(let why): throw ActorError("not_recoverable", why, group: "actor")
        }
    }

    /// An actor that was fetched for this command alone is none that is parked.
    /// - Parameter needsCode: the command lets the run's code go on.
    func takeHold(needsCode: Bool = false) throws {
        if lifecycle.isCommandOnly {
            lifecycle.unblockCode()
        } else if let parking = run.record.parking {
            throw ActorError.parked(address, parking)
        } else if needsCode, let refusal = lifecycle.rejection {
            throw refusal
        }
    }

    /// Lets the run's code go over its history, and on from there.
    func goOn(_ operations: [TurnOperation], _ tell: @escaping () -> Void) {
        run.comeAgain()
        record(operations, tell)
        // One that was fetched for the command leaves memory, and comes back with its code.
        guard !lifecycle.isCommandOnly else { return }
        replayRun()
        arm()
    }
}

extension Steering {
    /// Who has done what to something, and why.
    func describe(_ deed: String) -> String {
        "\(deed) by \(by.isEmpty ? "an operator" : by)" + (reason.isEmpty ? "" : ": \(reason)")
    }
}
