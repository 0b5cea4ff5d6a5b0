import ApusBase
import ApusProtocol

/// Serves `GET /v2/problems`. It uses ordinary searches, so it observes the caller's permissions, and works
/// while other nodes run an earlier release.
struct ProblemFinder {
    private typealias Problem = ProblemsDocument.Problem

    /// The number of problems of each reason for which the example's history is read.
    private static let detailedProblemCount: Int = 5

    private let access: SearchAccess
    private let service: any ActorService
    private let request: ActorSearch
    private var problems: [ProblemReason: [Problem]] = [:]
    private var totals: [ProblemReason: Int] = [:]
    private var unchecked: Set<ProblemReason.Source> = []
    private var hasMore: Bool = false

    init(_ request: ActorSearch, _ access: SearchAccess, service: any ActorService) {
        self.request = request
        self.access = access
        self.service = service
    }

    mutating func find() async throws(ActorError) -> ProblemsDocument {
        try access.requireOperator(of: request.filter.kinds)
        var visited: Set<ProblemReason.Source> = []
        for reason in ProblemReason.allCases where visited.insert(reason.source).inserted {
            switch reason.source {
            case .runError: try await addRunErrors()
            case .attention, .wait: try await addActors(with: reason, from: reason.source)
            case .task: try await addTasks()
            }
        }
        return ProblemsDocument {
            $0.totals = ProblemReason.allCases.map(total)
            $0.problems = ProblemReason.allCases.flatMap { problems[$0] ?? [] }
            $0.more = hasMore
            $0.omittedKinds = access.omittedKinds(of: request.filter).nonEmpty
            $0.unchecked = ProblemReason.allCases.filter { unchecked.contains($0.source) }.map(\.rawValue)
        }
    }

    private func total(of reason: ProblemReason) -> ProblemsDocument.Total {
        ProblemsDocument.Total {
            $0.reason = reason.rawValue
            $0.title = reason.title
            $0.severity = reason.severity.rawValue
            $0.count = totals[reason] ?? 0
            $0.summary = reason.summary(count: $0.count)
            if case .attention(let attention) = reason.source { $0.attention = attention.rawValue }
        }
    }

    /// Adds to a reason's total, and returns whether its list has room for another problem.
    private mutating func count(_ number: Int, as reason: ProblemReason) -> Bool {
        totals[reason, default: 0] += number
        let hasRoom: Bool = problems[reason, default: []].count < request.limit
        if !hasRoom { hasMore = true }
        return hasRoom
    }

    /// Returns the groups of matching actors, largest first, with the text of each grouping's value.
    private mutating func groups(
        of source: ProblemReason.Source, _ filter: ActorFilter, by groupings: [ActorGrouping]
    ) async throws(ActorError) -> [(values: [ActorGrouping: String], group: SearchResult.Group)] {
        let result: SearchResult
        do throws(ActorError) {
            result = try await access.result(of: access.restricted(ActorSearch(filter, groupings: groupings)))
        } catch {
            guard error.is(.upgradePending) else { throw error }
            unchecked.insert(source)
            return []
        }
        return result.sortedGroups.map { key, group in
            var values: [ActorGrouping: String] = [:]
            for (grouping, value) in zip(groupings, key) {
                values[grouping] = value.flatMap(SearchResult.text)
            }
            return (values, group)
        }
    }

    private mutating func addRunErrors() async throws(ActorError) {
        guard let failing = ProblemReason.Source.runError.narrowing(request.filter) else { return }
        let found = try await groups(of: .runError, failing, by: [.kind, .status, .step, .errorType])
        for (values, group) in found {
            guard let kind = values[.kind], let status = values[.status], let oldest = group.oldest else {
                throw .internalError
            }
            let reason = ProblemReason(status: status, errorType: values[.errorType])
            guard count(group.count, as: reason) else { continue }
            var filter: ActorFilter = failing
            filter.kinds = [kind]
            filter.statuses = [status]
            filter.step = values[.step]
            filter.errorType = values[.errorType]
            if filter.step == nil { filter.missing.insert("step") }
            if filter.errorType == nil { filter.missing.insert("errorType") }
            var example = ProblemExample(oldest.address, status: RunStatus(rawValue: status))
            example.message = oldest.message
            if problems[reason, default: []].count < Self.detailedProblemCount {
                await ExampleReader(access: access, service: service).addRunDetails(to: &example, for: reason)
            }
            var problem: Problem = Self.problem(reason, count: group.count, filter, example)
            problem.status = status
            problem.step = filter.step
            problem.errorType = filter.errorType
            problem.oldest = oldest.statusChangedAt.instant
            problems[reason, default: []].append(problem)
        }
    }

    private mutating func addActors(
        with reason: ProblemReason, from source: ProblemReason.Source
    ) async throws(ActorError) {
        guard var filter = source.narrowing(request.filter) else { return }
        for (values, group) in try await groups(of: source, filter, by: [.kind]) {
            guard let kind = values[.kind] else { throw .internalError }
            guard count(group.count, as: reason) else { continue }
            filter.kinds = [kind]
            let reader = ExampleReader(access: access, service: service)
            let example: ProblemExample? = await reader.example(of: reason, matching: filter)
            problems[reason, default: []].append(Self.problem(reason, count: group.count, filter, example))
        }
    }

    private static func problem(
        _ reason: ProblemReason, count: Int, _ filter: ActorFilter, _ example: ProblemExample?
    ) -> Problem {
        let conditions: [String] = filter.parameters.map { name, value in
            "\(ActorKey.percentEncoded(name))=\(ActorKey.percentEncoded(value))"
        }
        return Problem {
            $0.reason = reason.rawValue
            $0.kind = filter.kinds.first
            $0.count = count
            $0.filter = conditions.joined(separator: "&")
            $0.example = example?.address.description
            $0.message = example?.message?.prefix(bytes: ActorProblem.messageBytesMax)
            $0.remedies = example?.remedies(for: reason) ?? []
        }
    }

    private mutating func addTasks() async throws(ActorError) {
        guard request.filter == ActorFilter(), access.mayReadEverything else { return }
        var cursor: ActorAddress?
        repeat {
            let page: ActorPage = try await service.completePage(
                kind: ActorAddress.taskKind, after: cursor, limit: ActorSearch.limitMax)
            for (_, description) in page.actors {
                guard let task = description["limit"]?["task"]?.document(TaskDocument.self) else { continue }
                guard task.waiting > 0, task.slots == 0 else { continue }
                guard count(1, as: .noWorker) else { continue }
                let problem = Problem {
                    $0.reason = ProblemReason.noWorker.rawValue
                    $0.task = task.name
                    $0.count = 1
                    $0.message = "steps are waiting: \(task.waiting)"
                    $0.remedies = [Remedy("Start a worker, and check that it connects", arguments: ["tasks"])]
                }
                problems[.noWorker, default: []].append(problem)
            }
            cursor = page.hasMore ? page.actors.last?.address : nil
        } while cursor != nil
    }
}
