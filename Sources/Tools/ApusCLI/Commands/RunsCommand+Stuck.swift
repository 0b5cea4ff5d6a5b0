import ApusBase
import ApusProtocol
import ApusTransport
import ArgumentParser
import NIOHTTP1

extension RunsCommand {
    struct Stuck: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the problems that the inspector's overview shows, and the commands that help.",
            discussion: """
                Problems include runs with an error, failed schedules, full queues, dead letters and owed \
                rollbacks.

                The command also reads all unfinished runs. It adds runs that await each other, and \
                runs that have been at one operation ten times longer than other runs of their kind. \
                If there are no other runs to compare with, or the operation is a step or has a failed \
                branch beside it, the threshold is one hour. A step counts from its first attempt. \
                Operations shorter than a minute and waits shorter than an hour are never listed.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        // Scripts act on the JSON output, so it must not gain healthy runs unless they ask for that.
        @Flag(help: "With --json, print every actor that has a problem, not only blocked and slow runs.")
        var all: Bool = false

        func run(on node: NodeConnection) async throws {
            var runs = StuckRuns(now: .now)
            try await node.forEachActor(selection.filter, defaultStatuses: OpenRuns.unfinishedStatuses) {
                runs.add($0, $1)
            }
            if try selection.filter != ActorFilter() { try await followAwaits(of: &runs, node) }
            let report: ProblemsDocument = try await problems(at: node)
            if common.json {
                try await printActors(of: report, and: runs, node)
                return
            }
            var table = ProblemTable(now: .now, connectionArguments: common.connectionArguments)
            for problem in try await distinctProblems(of: report, node) {
                let total = report.totals.first { $0.reason == problem.reason }
                try table.add(
                    problem, titled: total?.title ?? problem.reason, await firstActors(of: problem, node))
            }
            runs.addRows(to: &table)
            Console.print(table.lines(.automatic))
        }

        private func problems(at node: NodeConnection) async throws -> ProblemsDocument {
            let search = ActorSearch(try selection.filter, limit: ActorSearch.limitMax)
            let report: ProblemsDocument
            do throws(OperatorFailure) {
                report = try node.decode(
                    from: await node.sendWithRetries(.GET, "/v2/problems?" + search.query))
            } catch .refused(let cause) where cause.is(.forbidden) {
                Console.printError("warning: only blocked and slow runs are listed: \(cause.message)")
                return ProblemsDocument()
            } catch {
                throw error
            }
            node.omittedKinds.report(report.omittedKinds)
            if !report.unchecked.isEmpty {
                let reasons: String = report.unchecked.joined(separator: ", ")
                Console.printError("warning: not checked until the cluster's upgrade finishes: \(reasons)")
            }
            if report.more { Console.printError("warning: there are more problems; narrow the filter") }
            return report
        }

        private func distinctProblems(
            of report: ProblemsDocument, _ node: NodeConnection
        ) async throws -> [ProblemsDocument.Problem] {
            let owed: String = ProblemReason.owedRollback.rawValue
            guard report.problems.contains(where: { $0.reason == owed }) else { return report.problems }
            var search = ActorSearch(try selection.filter, limit: ActorSearch.limitMax)
            search.filter.attention = AttentionReason.owedRollback.rawValue
            let owing: ProblemsDocument = try node.decode(
                from: await node.sendWithRetries(.GET, "/v2/problems?" + search.query))
            return RepeatedProblems.removed(from: report, owing: owing)
        }

        private func firstActors(
            of problem: ProblemsDocument.Problem, _ node: NodeConnection
        ) async throws -> [RunsDocument<RunDocument>.Actor] {
            guard let filter = problem.filter else { return [] }
            // Use the order in which the node selects its example, so that the list begins with it.
            let order: String = problem.oldest == nil ? "key" : "since"
            let path: String = "/actors?\(filter)&sort=\(order)&fields=run&limit=\(ProblemTable.actorsMax)"
            return try node.decode(
                RunsDocument<RunDocument>.self, from: await node.sendWithRetries(.GET, path)
            ).actors
        }

        private func printActors(
            of report: ProblemsDocument, and runs: StuckRuns, _ node: NodeConnection
        ) async throws {
            var reasons: [ActorAddress: [String]] = [:]
            for problem in report.problems {
                guard let query = problem.filter else { continue }
                let filter: ActorFilter = try ActorSearch(query: query[...]).filter
                try await node.forEachActor(filter, defaultStatuses: []) { address, _ in
                    reasons[address, default: []].append(problem.reason)
                }
            }
            let stuck: [ActorAddress] = runs.stuckRuns().map(\.actor)
            let others: [ActorAddress] = Set(reasons.keys).subtracting(stuck).sorted()
            if !all, !others.isEmpty {
                Console.printError("warning: other actors with problems: \(others.count); --all lists them")
            }
            for address in all ? stuck + others : stuck {
                do throws(OperatorFailure) {
                    // The released output has the names of the reasons in this member.
                    let actor = Payload(try await node.fetchActor(address)).setting("problems", to: nil)
                    Console.print(json: actor.adding(reasons[address] ?? [], as: "problems").bytes)
                } catch .refused(let cause) where cause.is(.actorNotFound) {
                    continue
                } catch {
                    throw error
                }
            }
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
