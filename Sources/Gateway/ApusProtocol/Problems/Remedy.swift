/// A call of the `apus` tool that helps with a problem.
package struct Remedy: Codable, Hashable, Sendable {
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
