import ApusBase
import ApusProtocol
import ArgumentParser

extension ActorsCommand {
    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Delete one actor, or all actors that match a filter, with all their data.",
            discussion: """
                Without --yes, the command only shows what would be deleted. Each actor's onDestroy hook \
                is called, unless its code cannot run, as when the actor is parked or quarantined. \
                Actors marked with `apus actors keep` are skipped unless you pass \
                --include-kept. A filter without --status also selects runs that have not finished.

                If the filter is only --key or --kind, the command first pauses the selected runs, so that \
                none reacts to the deletion of another. It deletes nothing if one of the actors needs \
                --no-rollback or --abandon. Repeat an interrupted command to finish its work.

                If the filter is only --key and there is no --plan, the command also deletes the \
                sub-agents that the selected chats have created, and waits for the deleted actors' \
                messages. It exits with status 1 if a deleted actor exists again.
                """)

        /// The number of times that `--until-gone` deletes the matching actors.
        private static let passesMax: Int = 10

        @OptionGroup var common: CommonOptions
        @OptionGroup var actors: ActorSelection

        @Flag(help: "Also delete actors that are marked as kept.")
        var includeKept = false

        @Flag(help: "Also delete unfinished runs that have rollbacks. Their work stays in effect.")
        var noRollback: Bool = false

        @Flag(help: "Also delete actors that owe rollbacks, or have operations in doubt.")
        var abandon: Bool = false

        @Flag(help: "Delete the actors. Without it, the command only shows a preview.")
        var yes = false

        @Flag(help: "Show what the command would do, and change nothing.")
        var preview: Bool = false

        @Flag(help: "With --key, also delete the actors that appear meanwhile, until none matches.")
        var untilGone: Bool = false

        @Option(
            help: ArgumentHelp(
                "Save the previewed actors to this file. With --yes, delete only the actors in the file.",
                valueName: "file"),
            completion: .file())
        var plan: String?

        private var isPreview: Bool { preview || !yes }

        /// Whether the command deletes everything below some keys, as the erasure of a tenant does.
        private var isErasure: Bool {
            get throws {
                let filter: ActorFilter = try actors.selection.filter
                var byKey = ActorFilter()
                byKey.keyPatterns = filter.keyPatterns
                return plan == nil && !filter.keyPatterns.isEmpty && filter == byKey
            }
        }

        /// Whether the filter has only keys and kinds, so that a pause cannot change the selection.
        private var pausesRuns: Bool {
            get throws {
                let filter: ActorFilter = try actors.selection.filter
                var byAddress = ActorFilter()
                byAddress.keyPatterns = filter.keyPatterns
                byAddress.kinds = filter.kinds
                return actors.actorKind == nil && filter == byAddress
            }
        }

        private var arrivals: OrderedDeletion.Arrivals {
            if plan != nil { return .none }
            return untilGone ? .all : .children
        }

        func validate() throws {
            if untilGone, try !isErasure {
                throw ValidationError("--until-gone needs --key, and accepts no other filter and no --plan")
            }
            if preview, yes, plan != nil {
                throw ValidationError(
                    "with --plan, pass either --preview to save the plan, or --yes to apply it")
            }
        }

        func run(on node: NodeConnection) async throws {
            var report = DeletionReport(isPreview: isPreview, isJSON: common.json)
            let deletion = ActorDeletion(
                node: node, filter: try actors.selection.filter, includesKept: includeKept,
                isPreview: isPreview, options: [noRollback ? .noRollback : [], abandon ? .abandon : []],
                connectionArguments: common.connectionArguments)
            var targets = try await actors.targets(at: node, defaultStatuses: [])
            try await warnAboutUndeliveredMessages(at: node)
            var needsCompleteSelection: Bool = !isPreview
            if let plan, !isPreview {
                let planned = try DeletionPlan.read(plan)
                let matching = Set(targets.map(\.address))
                for target in planned where !matching.contains(target.address) {
                    report.add(.changed, of: target)
                }
                targets = planned.filter { matching.contains($0.address) }
                needsCompleteSelection = targets.count < planned.count
            }
            var review: ErasureReview?
            if try pausesRuns {
                review = try await deleteInOrder(targets, deletion, &report)
            } else {
                var selected = SelectedRuns(at: node)
                let unfinished: [ActorAddress] = targets.filter { !$0.hasEnded }.map(\.address)
                try await selected.add(SelectedRuns.read(unfinished, at: node))
                selected.warnOfAwaitingParents()
                try await deletion.delete(targets, &report)
            }
            if let plan, isPreview { try DeletionPlan.write(report.deletedTargets, to: plan) }
            report.printSummary()
            try review?.conclude(mustBeGone: untilGone)
            if needsCompleteSelection { try node.omittedKinds.requireCompleteSelection() }
            let isOnlyActorSkipped =
                try !isPreview && actors.singleAddress != nil && report.deletedTargets.isEmpty
            if report.rejectedCount > 0 || isOnlyActorSkipped { throw ExitCode(1) }
        }

        /// Deletes the targets while their runs are paused, and returns the review of an erasure.
        private func deleteInOrder(
            _ targets: [ActorSelection.Target], _ deletion: ActorDeletion, _ report: inout DeletionReport
        ) async throws -> ErasureReview? {
            try await deletion.requireAcceptance(for: targets, includingSubAgents: isErasure)
            var ordered = OrderedDeletion(deletion, of: actors, including: arrivals)
            if try isErasure { ordered.subAgents = SubAgentErasure(for: deletion) }
            defer { ordered.subAgents?.warnOfOmissions(in: report) }
            do {
                try await ordered.delete(targets, &report)
                guard !isPreview else { return nil }
                var review: ErasureReview?
                if try isErasure { review = try await finishErasure(&ordered, at: deletion.node, &report) }
                try await ordered.resumeSurvivors()
                return review
            } catch {
                ordered.pause.reportInterruption()
                throw error
            }
        }

        /// Reviews the deletion and, with `--until-gone`, repeats it while actors appear.
        private func finishErasure(
            _ deletion: inout OrderedDeletion, at node: NodeConnection, _ report: inout DeletionReport
        ) async throws -> ErasureReview {
            var review: ErasureReview = try await ErasureReview(
                of: report, actors, deletion.subAgents, at: node)
            for _ in 1..<Self.passesMax {
                guard untilGone, !review.remaining.isEmpty else { break }
                try await deletion.delete(review.remaining, &report)
                review = try await ErasureReview(of: report, actors, deletion.subAgents, at: node)
            }
            return review
        }

        /// Warns if a deletion by key, which usually erases a tenant, would leave some of its data behind.
        private func warnAboutUndeliveredMessages(at node: NodeConnection) async throws {
            var search = ActorSearch(try actors.selection.filter, groupings: [])
            guard !search.filter.keyPatterns.isEmpty, search.filter.attention == nil else { return }
            search.filter.attention = AttentionReason.undelivered.rawValue
            let counts: CountsDocument = try node.decode(from: await node.fetchPage(of: search))
            guard counts.count > 0 else { return }
            Console.printError(
                """
                warning: \(counts.count) actors have undelivered messages, which move to the kind \
                apus-undelivered; to delete them, use `apus queues discard` with the same --key
                """)
        }
    }

    struct Keep: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Exempt actors from retention and from `apus actors delete`.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws { try await unconfirmed.send(.keep, to: target) }
    }

    struct Unkeep: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "End the exemption that `apus actors keep` has set.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        func run() async throws { try await confirmation.send(.unkeep, to: target) }
    }
}
