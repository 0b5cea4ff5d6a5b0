import ApusBase
import ApusProtocol

/// Serves `GET /v2/problems/actor`, which adds the remedies to the problems in an actor's description.
struct RemedyFinder {
    private static let timeoutMillis: UInt64 = 10_000

    let access: SearchAccess
    let service: any ActorService

    func problems(of address: ActorAddress) async throws(ActorError) -> ActorProblem.List {
        try access.requireOperator(of: address)
        let request = ActorRequest(target: address, operation: .describe, timeLeftMillis: Self.timeoutMillis)
        guard case .document(let actor) = try await request.reply(from: service.submit) else {
            throw .internalError
        }
        let reader = ExampleReader(access: access, service: service)
        var list = ActorProblem.List()
        for var problem in actor["problems"]?.document([ActorProblem].self) ?? [] {
            // A node of a later release can report a reason that this node does not know.
            if let reason = ProblemReason(rawValue: problem.reason),
                var example = await reader.example(of: reason, in: actor, at: address)
            {
                if problem.isRunError { await reader.addRunDetails(to: &example, for: reason) }
                problem.message =
                    example.message?.prefix(bytes: ActorProblem.messageBytesMax) ?? problem.message
                example.message = problem.message
                problem.remedies = example.remedies(for: reason)
            }
            list.problems.append(problem)
        }
        return list
    }
}
