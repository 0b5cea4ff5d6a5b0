import ApusBase

/// An instruction to the actor host during a partition handover.
package enum HandoverStage: Hashable, Sendable {
    /// Start no new steps and let running steps finish. Then stop accepting turns and report readiness.
    case begin
    /// Interrupt the steps that are still running.
    case insist
    /// Abort the handover and resume serving.
    case cancel
}

/// The state of one partition's handover.
struct HandoverProgress {
    enum State {
        /// Running steps are allowed to finish.
        case draining
        /// The grace period has ended, and the remaining steps are being interrupted.
        case interrupting
        /// The command that grants ownership to the successor has been sent to the leader.
        case proposed
    }

    var handover: Handover
    var state = State.draining
    var elapsedTicks = 0
    /// The grace period that running steps have requested, in ticks.
    var delayTicks = 0
}

/// The owner's side of a planned change of owner.
///
/// The host first drains the partition, so that no step is interrupted and no call has an unknown outcome.
/// The owner then proposes the grant to its successor. Each stage has a timeout, after which the host resumes
/// or the leader forces the change.
extension ControlClient {
    /// The default grace period for running steps, in ticks.
    static let gracePeriodTicks = 100
    /// The longest grace period that steps can request, in ticks.
    package static let gracePeriodTicksMax = 2_400
    /// The timeout in ticks for each stage after the grace period: writing the host's final records, and
    /// committing the grant. The partition serves no requests during these stages.
    static let handoverTicks = 40

    package var isHandingOver: Bool { !handovers.isEmpty }

    /// Whether running steps have extended the grace period of any handover. Heartbeats report this flag so
    /// that the leader does not force the change of owner.
    package var isDelayingHandover: Bool {
        handovers.values.contains { $0.delayTicks > Self.gracePeriodTicks }
    }

    /// Extends a handover's grace period.
    mutating func delayHandover(_ partition: PartitionID, _ epoch: Epoch, _ ticks: Int) {
        guard let progress = handovers[partition],
            progress.handover.epoch == epoch, progress.state == .draining
        else { return }
        handovers[partition]?.delayTicks = min(ticks, Self.gracePeriodTicksMax)
    }

    mutating func beginHandovers(_ wanted: [Handover], _ effects: inout [Effect]) {
        guard let instance, let map else { return }
        for handover in wanted {
            let partition = handover.partition
            guard handovers[partition] == nil, let entry = map[partition], entry.owner == instance,
                entry.epoch == handover.epoch, entry.revision <= handover.revision,
                handover.successor != instance
            else { continue }
            handovers[partition] = HandoverProgress(handover: handover)
            effects.append(.handOver(partition, handover.epoch, .begin))
        }
    }

    mutating func finishHandover(_ partition: PartitionID, _ epoch: Epoch, _ effects: inout [Effect]) {
        guard let progress = handovers[partition], progress.handover.epoch == epoch else { return }
        if case .proposed = progress.state { return }
        handovers[partition]?.state = .proposed
        handovers[partition]?.elapsedTicks = 0
        requests.send(.handover(partition), .commands([progress.handover.command]), &effects)
    }

    mutating func tickHandovers(_ effects: inout [Effect]) {
        for partition in handovers.keys.sorted() {
            guard var progress = handovers[partition] else { continue }
            progress.elapsedTicks += 1
            handovers[partition] = progress
            switch progress.state {
            case .draining where progress.elapsedTicks >= max(Self.gracePeriodTicks, progress.delayTicks):
                handovers[partition]?.state = .interrupting
                handovers[partition]?.elapsedTicks = 0
                effects.append(.handOver(partition, progress.handover.epoch, .insist))
            case .interrupting, .proposed:
                if progress.elapsedTicks >= Self.handoverTicks { cancelHandover(partition, &effects) }
            case .draining: break
            }
        }
    }

    /// Updates the handovers after a map change. Removes a handover as complete if its epoch has ended.
    /// Cancels a handover if its partition changed in any other way, because the leader's request is then
    /// outdated.
    mutating func updateHandovers(_ effects: inout [Effect]) {
        for partition in handovers.keys.sorted() {
            guard let handover = handovers[partition]?.handover, let entry = map?[partition] else { continue }
            if entry.epoch != handover.epoch || entry.owner != instance {
                handovers[partition] = nil
            } else if entry.revision > handover.revision {
                cancelHandover(partition, &effects)
            }
        }
    }

    mutating func cancelHandover(_ partition: PartitionID, _ effects: inout [Effect]) {
        guard let progress = handovers.removeValue(forKey: partition) else { return }
        effects.append(.handOver(partition, progress.handover.epoch, .cancel))
    }
}
