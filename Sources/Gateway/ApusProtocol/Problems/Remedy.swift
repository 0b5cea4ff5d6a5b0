/// A call of the `apus` tool that helps with a problem.
package struct Remedy: Codable, Hashable, Sendable {
    /// The clause for a command that lets the target of a failed request process it.
    package static let failedRequestWarning: String = """
        ; a request whose sender has received an error takes effect even if that sender has rolled back, and \
        a rewind or a restart of the sender is a new request; to prevent that, delete it beforehand with \
        `queues cancel`
        """
    /// The clause for a command that continues or repeats a failed child run.
    package static let replacedChildWarning: String =
        "; its parent may have replaced its work with a fallback, so check the parent"
    /// Introduces the work that an advised rewind repeats.
    package static let repeatedWorkCondition: String = ", and only if the following work can safely run twice"
    /// The clause for `queues redeliver`. The history may no longer have the work of a dead letter.
    package static let redeliveryWarning: String =
        "; the handler starts over, and repeats any work that was not rolled back"

    /// Returns the clause for a command that repeats steps whose outcome is unknown.
    /// - Parameters:
    ///   - steps: The quoted paths of the steps.
    ///   - keepsKey: Whether the steps keep their idempotency keys. A service that deduplicates such a key
    ///     would not repeat an effect that was reversed by hand.
    package static func unknownOutcomeWarning(for steps: String, keepsKey: Bool) -> String {
        let condition: String = keepsKey ? "unless its service deduplicates the idempotency key, " : ""
        return """
            ; the outcome of \(steps) is unknown, so its effect may happen twice; \(condition)check first \
            whether the effect has happened, and if so, reverse it by hand or deploy a step or worker that \
            skips it
            """
    }

    package let purpose: String
    /// The arguments after `apus`.
    package let arguments: [String]
    /// The whole command, quoted for a shell.
    package let command: String

    package init(_ purpose: String, arguments: [String]) {
        self.purpose = purpose
        self.arguments = arguments
        command = (["apus"] + arguments.map(Self.quoted)).joined(separator: " ")
    }

    /// Returns the arguments of an option, in a form in which its value cannot be taken for another option.
    package static func option(_ name: String, _ value: String) -> [String] {
        value.utf8.first == UInt8(ascii: "-") ? ["\(name)=\(value)"] : [name, value]
    }

    package func adding(options: [String]) -> Remedy {
        var extended: [String] = arguments
        extended.insert(contentsOf: options, at: arguments.firstIndex(of: "--") ?? arguments.endIndex)
        return Remedy(purpose, arguments: extended)
    }

    private static let unquotedBytes: Set<UInt8> = Set(
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%".utf8)

    /// Quotes an argument for a shell.
    package static func quoted(_ word: String) -> String {
        if !word.isEmpty, word.utf8.allSatisfy(unquotedBytes.contains) { return word }
        let parts: [String] = word.unicodeScalars.map { scalar in
            switch scalar.properties.generalCategory {
            // A terminal would interpret or hide these characters.
            case .control, .format, .lineSeparator, .paragraphSeparator:
                let escapes: [String] = String(scalar).utf8.map { "\\" + String($0, radix: 8) }
                return "'$'\(escapes.joined())''"
            default: return scalar == "'" ? #"'\''"# : String(scalar)
            }
        }
        return "'\(parts.joined())'"
    }
}
