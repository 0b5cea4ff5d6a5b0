import ApusProtocol
import ArgumentParser

/// Finds a misspelled subcommand. ArgumentParser would report the first option after it instead.
enum UnknownSubcommand {
    /// Returns an error message, or nil if the arguments begin with a valid command.
    static func problem(in arguments: [String], of root: any ParsableCommand.Type) -> String? {
        var group: any ParsableCommand.Type = root
        var path: String = root._commandName
        for word in arguments.prefix(while: { !$0.hasPrefix("-") && $0 != "help" }) {
            let subcommands: [any ParsableCommand.Type] = group.configuration.subcommands
            let named = subcommands.first {
                $0._commandName == word || $0.configuration.aliases.contains(word)
            }
            if let named {
                group = named
                path += " " + word
                continue
            }
            // The word can be an argument of the command, or of the group's default subcommand.
            guard !subcommands.isEmpty, group.configuration.defaultSubcommand == nil else { return nil }
            let names: [String] = subcommands.filter { $0.configuration.shouldDisplay }.map {
                $0._commandName
            }
            let isTopLevel: Bool = root.configuration.subcommands.contains { $0._commandName == word }
            let suggestion: String? =
                Spelling.nearest(to: word, among: names)
                ?? (isTopLevel ? "\(root._commandName) \(word)" : nil)
            let hint: String =
                suggestion.map { "did you mean \"\($0)\"?" }
                ?? "expected one of: \(names.joined(separator: ", "))"
            return "`\(path)` has no subcommand \"\(word)\"; \(hint)"
        }
        return nil
    }
}
