import ApusProtocol
import ArgumentParser

extension RunsCommand {
    struct Stuck: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List runs that need attention, with the reason for each.",
            discussion: """
                The list includes stalled, parked and quarantined runs, runs that await each other, and \
                runs that have been at one operation ten times longer than other runs of their kind. \
                If there are no other runs to compare with, or the operation is a step or has a failed \
                branch beside it, the threshold is one hour. A step counts from its first attempt. \
                Operations shorter than a minute and waits shorter than an hour are never listed.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        func run(on node: NodeConnection) async throws {
            var runs = StuckRuns(now: .now)
            try await node.forEachActor(selection.filter, defaultStatuses: OpenRuns.unfinishedStatuses) {
                runs.add($0, $1)
            }
            if try selection.filter != ActorFilter() { try await followAwaits(of: &runs, node) }
            if common.json {
                for stuck in runs.stuckRuns() {
                    Console.print(json: try await node.fetchActor(stuck.actor))
                }
                return
            }
            for line in runs.lines(.automatic) { Console.print(line) }
        }

        /// Adds the runs that `runs` await, directly or indirectly, to the await graph. A deadlock can
        /// involve runs that the filter excludes.
        private func followAwaits(of runs: inout StuckRuns, _ node: NodeConnection) async throws {
            var pending = runs.awaitGraph.unvisitedRuns
            while !pending.isEmpty {
                for address in pending {
                    do throws(OperatorFailure) {
                        let actor: ActorDocument = try node.decode(from: await node.fetchActor(address))
                        runs.awaitGraph.add(address, actor.run)
                    } catch {
                        guard case .refused = error else { throw error }
                        runs.awaitGraph.add(address, nil)
                    }
                }
                pending = runs.awaitGraph.unvisitedRuns
            }
        }
    }
}
