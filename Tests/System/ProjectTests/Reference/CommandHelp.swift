import ArgumentParser
import Foundation

/// The help of one command, as ArgumentParser describes it in JSON.
struct CommandHelp: Decodable {
    struct Argument: Decodable, Equatable {
        struct Name: Decodable, Equatable {
            var name: String
        }

        var kind: String
        var shouldDisplay: Bool
        var isRepeating: Bool
        var isOptional: Bool
        var sectionTitle: String?
        var preferredName: Name?
        var valueName: String?
        var defaultValue: String?
        var abstract: String?
    }

    var commandName: String
    var abstract: String?
    var discussion: String?
    var subcommands: [CommandHelp]?
    var arguments: [Argument]?

    static func of(_ command: any ParsableCommand.Type) throws -> CommandHelp {
        struct Tool: Decodable { var command: CommandHelp }
        return try JSONDecoder().decode(Tool.self, from: Data(command._dumpHelp().utf8)).command
    }

    /// The visible arguments, except for `--help` and `--version`.
    var documentedArguments: [Argument] {
        (arguments ?? []).filter {
            $0.shouldDisplay && !["help", "version"].contains($0.preferredName?.name)
        }
    }

    /// The visible arguments of this command and of all commands below it, including duplicates.
    var argumentsOfAllCommands: [Argument] {
        documentedArguments + (subcommands ?? []).flatMap(\.argumentsOfAllCommands)
    }

    /// Returns the options of a titled group, once for each command in this tree that accepts the group.
    func uses(ofGroup title: String) -> [[Argument]] {
        let options = documentedArguments.filter { $0.sectionTitle == title }
        let nestedUses = (subcommands ?? []).flatMap { $0.uses(ofGroup: title) }
        return options.isEmpty ? nestedUses : [options] + nestedUses
    }

    /// The command's detailed help text as lines of Markdown. Indented lines become code blocks.
    var discussionLines: [String] {
        var lines = [String]()
        var isCode = false
        for line in (discussion ?? "").split(separator: "\n") {
            let isCommand = line.hasPrefix("apus ")
            if (line.hasPrefix("  ") || isCommand) != isCode {
                lines += isCode ? ["```", ""] : ["```"]
                isCode.toggle()
            }
            lines += isCode ? [String(line.trimmingPrefix("  "))] : [Self.markdown(String(line)), ""]
        }
        return isCode ? lines + ["```", ""] : lines
    }

    /// Formats the flags and environment variables in a help text as code.
    static func markdown(_ text: String) -> String {
        text.split(separator: "`", omittingEmptySubsequences: false).enumerated().map { index, part in
            guard index.isMultiple(of: 2) else { return String(part) }
            return String(part).replacing("*", with: "\\*")
                .replacing(/--[a-z][a-z-]*|APUS_[A-Z_]+(?:=1)?/) { "`\($0.output)`" }
        }.joined(separator: "`")
    }
}

extension CommandHelp.Argument {
    /// The argument as it is typed, such as `--limit <limit>`.
    var synopsis: String {
        let name = preferredName?.name ?? ""
        let value = "<\(valueName ?? "")>"
        return switch kind {
        case "positional": isRepeating ? "`\(value) ...`" : "`\(value)`"
        case "flag": "`--\(name)`"
        default: "`--\(name) \(value)`"
        }
    }

    /// The synopsis, the description and the default value, as a list item.
    var listItem: String {
        let hasDefault = kind != "flag" && defaultValue?.isEmpty == false
        var text = abstract ?? ""
        var fallback = hasDefault ? "`\(defaultValue ?? "")`" : ""
        // A default that is computed at run time appears only in the help text, so extract it from there.
        if let stated = text.firstMatch(of: /\s\(default: ([^)]*)\)/) {
            fallback = CommandHelp.markdown(String(stated.1))
            text.removeSubrange(stated.range)
        }
        let item = "- \(synopsis): \(CommandHelp.markdown(text))"
        return fallback.isEmpty ? item : "\(item) Default: \(fallback)."
    }

    static func list(_ arguments: [Self]) -> [String] {
        arguments.isEmpty ? [] : arguments.map(\.listItem) + [""]
    }
}
