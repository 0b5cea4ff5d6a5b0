import ApusBase

/// The options that a request lacks, and without which a node refuses its command (W300).
package struct Acceptance: Codable, Hashable, Sendable {
    /// The names or paths that `--repeat` must have.
    package var repeats: [String]
    /// Whether the request must choose to redeliver or to discard the messages that the run has used.
    package var messages: Bool
    package var noRollback: Bool
    package var abandon: Bool

    private enum CodingKeys: String, CodingKey {
        case repeats = "repeat"
        case messages, noRollback, abandon
    }

    private static let metadataKey: String = "needs"

    package init(
        repeats: [String] = [], messages: Bool = false, noRollback: Bool = false, abandon: Bool = false
    ) {
        self.repeats = repeats
        self.messages = messages
        self.noRollback = noRollback
        self.abandon = abandon
    }

    /// Returns nil for any other error than `actor.acceptance_required`.
    package init?(neededAfter error: ActorError) {
        guard error.is(.acceptanceRequired), let text = error.metadata[Self.metadataKey] else { return nil }
        let document = Payload(text)
        self.init(
            repeats: document["repeat"]?.strings ?? [], messages: document["messages"]?.boolean == true,
            noRollback: document["noRollback"]?.boolean == true, abandon: document["abandon"]?.boolean == true
        )
    }

    package var isEmpty: Bool { self == Acceptance() }

    /// The options of `apus`, quoted for a shell.
    package var flags: String {
        var words: [String] = repeats.flatMap { Remedy.option("--repeat", $0) }.map(Remedy.quoted)
        if noRollback { words.append("--no-rollback") }
        if abandon { words.append("--abandon") }
        if messages { words.append("--messages redeliver|discard") }
        return words.joined(separator: " ")
    }

    /// The options of a deletion.
    package var options: Steering.Options { [noRollback ? .noRollback : [], abandon ? .abandon : []] }

    fileprivate var metadata: [String: String] { [Self.metadataKey: Payload(encoding: self).text] }
}

extension ActorError {
    /// Returns the refusal of a command. Its message has one line for each hazard, and two for each choice.
    package static func acceptanceRequired(
        _ needs: Acceptance, because hazards: [String], choices: [Remedy]
    ) -> ActorError {
        var lines: [String] = ["nothing was changed, because the request does not accept this:"]
        lines += hazards.map { "  " + $0 }
        lines += choices.flatMap { ["\($0.purpose):", "  " + $0.command] }
        return ActorError(.acceptanceRequired, lines.joined(separator: "\n"), metadata: needs.metadata)
    }

    /// Adds options of `apus` to each command that such a refusal lists. Returns any other error unchanged.
    package func addingToChoices(_ options: [String]) -> ActorError {
        guard self.is(.acceptanceRequired) else { return self }
        let start: String = "\n  apus "
        let words: String = options.map { Remedy.quoted($0) + " " }.joined()
        return ActorError(
            .acceptanceRequired, message.replacing(start, with: start + words), metadata: metadata)
    }
}

extension Steering {
    /// Returns the command with the options that it lacks.
    /// - Parameter messages: The choice for used messages, if the command needs one.
    package func accepting(_ needs: Acceptance, messages: Options) -> Steering {
        var accepted: Steering = self
        accepted.repeats += needs.repeats
        if needs.messages { accepted.options.formUnion(messages) }
        if needs.noRollback { accepted.actorCommand = .cancel(rollback: false) }
        return accepted
    }
}
