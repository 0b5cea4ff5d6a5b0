import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

extension SagaShop {
    /// Returns the reasons of an actor's problems.
    func problems(of actor: String = sale) throws -> [String] {
        try node.describe(actor)["problems"]?.elements?.compactMap { $0["reason"]?.string } ?? []
    }

    func closer(of actor: String) throws -> String? { try node.describe(actor)["run"]?["closedBy"]?.string }

    /// Returns the arguments of the commands that a node advises for a failed run, except those that only
    /// read.
    func remedies(forFailed actor: String = sale) throws -> [[String]] {
        guard try problems(of: actor).contains(ProblemReason.failed.rawValue) else { return [] }
        var example = ProblemExample(try #require(ActorAddress(path: actor)), status: .failed)
        try addAdvice(to: &example)
        return example.remedies(for: .failed).map(\.arguments).filter { $0[1] != "show" }
    }

    /// Reads the advice for a run and for its closed children, as the gateway does.
    func addAdvice(to example: inout ProblemExample) throws {
        example.advice = try advice(of: example.address.description)
        for child in example.advice?.awaitedChildren ?? [] where try closer(of: child.address) == "parent" {
            example.addClosedChild(child, childAdvice: try advice(of: child.address))
        }
    }

    private func advice(of actor: String) throws -> ReadAdvice.Output {
        try PayloadCoding.decode(ReadAdvice.Output.self, from: document(.read(ReadAdvice()), of: actor).bytes)
    }

    /// Gives an advised command, and returns its detail.
    @discardableResult
    func follow(_ arguments: [String], for actor: String = sale) throws -> String {
        let options: Steering.Options = arguments.contains("--rollback") ? .rollback : []
        switch arguments[1] {
        case "recover": return try send(.recover, to: arguments[2])
        case "restart": return try send(.restart(input: nil), options, to: actor)
        case "rewind":
            return try send(.rewind(to: arguments.last ?? "", isPreview: false), options, to: actor)
        case "cancel": return try send(.cancel(rollback: nil), to: actor)
        default: throw ActorError("unknown_remedy", "\(arguments)")
        }
    }

    /// Gives a command that accepts nothing, and returns whether the node has refused it without a change.
    func isRefused(
        _ command: ActorCommand, _ options: Steering.Options = [], by actor: String = sale
    ) throws -> Bool {
        node.confirmsPlans = false
        defer { node.confirmsPlans = true }
        let paths: [String?] = try entries(of: actor).map { $0["path"]?.string }
        let commands: String? = try node.json("run", "steering", of: actor)
        do {
            try send(command, options, to: actor)
            return false
        } catch let error as ActorError where error.is(.acceptanceRequired) {
            #expect(try entries(of: actor).map { $0["path"]?.string } == paths)
            #expect(try node.json("run", "steering", of: actor) == commands)
            return true
        }
    }

    /// Gives a command as a filter with these statuses would, and returns its detail.
    func sendInBulk(
        _ command: ActorCommand, statuses: Set<String> = ["failed"], to actor: String
    ) throws -> String {
        var filter = ActorFilter()
        filter.statuses = statuses
        let steering: Steering = Steering(performing: command, options: []).limited(to: filter, run: nil)
        guard case .output(let outcome) = try node.perform(.steer(steering), on: actor) else { return "" }
        return outcome["detail"]?.string ?? ""
    }
}

extension SteppedNode {
    /// Returns the names of the commands that a node advises for one problem of an actor.
    func commands(
        for reason: ProblemReason, _ subject: ProblemExample.Subject? = nil, of actor: String
    ) throws -> [String] {
        let status = RunStatus(rawValue: try #require(try status(of: actor)))
        var example = ProblemExample(
            try #require(ActorAddress(path: actor)), status: status, subject: subject)
        if case .document(let json) = try perform(.read(ReadAdvice()), on: actor) {
            example.advice = try PayloadCoding.decode(ReadAdvice.Output.self, from: json.bytes)
        }
        return example.remedies(for: reason).map { $0.arguments.prefix(2).joined(separator: " ") }
    }
}
