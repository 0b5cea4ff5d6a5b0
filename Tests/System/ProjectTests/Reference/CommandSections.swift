import ApusCLI
import ArgumentParser

/// Writes the section of each `apus` command, without the arguments that the page describes once.
struct CommandSections {
    /// The titles of the option groups that the page lists once, instead of under each command.
    static let sharedGroups: [String] = ["Filter", "Backup storage"]

    /// The options outside those groups that are identical in at least three commands.
    let sharedOptions: [CommandHelp.Argument]
    private let omitted: [CommandHelp.Argument]

    init(root: CommandHelp, omitting omitted: [CommandHelp.Argument]) {
        let options = root.argumentsOfAllCommands.filter {
            $0.kind != "positional" && !Self.isInSharedGroup($0) && !omitted.contains($0)
        }
        var sharedOptions: [CommandHelp.Argument] = []
        // The effect of `--yes` differs between commands, so each of them describes it.
        for option in options where !sharedOptions.contains(option) && option.preferredName?.name != "yes" {
            let useCount = options.count { $0 == option }
            if useCount >= 3 {
                sharedOptions.append(option)
            }
        }
        self.sharedOptions = sharedOptions
        self.omitted = omitted
    }

    func subcommands(
        of parent: any ParsableCommand.Type, _ help: CommandHelp, path: String
    ) throws -> [String] {
        var lines: [String] = []
        for (command, help) in zip(parent.configuration.subcommands, help.subcommands ?? []) {
            let name = "\(path) \(help.commandName)"
            let isTopLevel = path == "apus"
            let isGroup = !command.configuration.subcommands.isEmpty
            lines += [(isTopLevel ? "## " : "### ") + name, ""]
            // The summary of a group would repeat those of its subcommands.
            if !isGroup {
                lines += [CommandHelp.markdown(help.abstract ?? ""), ""]
            }
            let usage = shortUsage(of: command)
            if !isGroup, usage != name {
                lines += ["`\(usage)`", ""]
            }
            if let subcommand = command.configuration.defaultSubcommand {
                lines += try ["The default subcommand is `\(CommandHelp.of(subcommand).commandName)`.", ""]
            }
            lines += help.discussionLines
            lines += describe(help.documentedArguments.filter { !omitted.contains($0) })
            lines += try subcommands(of: command, help, path: name)
        }
        return lines
    }

    private static func isInSharedGroup(_ argument: CommandHelp.Argument) -> Bool {
        sharedGroups.contains(argument.sectionTitle ?? "")
    }

    /// Returns a usage line with only the positional arguments and the required options.
    private func shortUsage(of command: any ParsableCommand.Type) -> String {
        OperatorCommand.usageString(for: command).replacing(/\s\[--[^\]]*\]|\s\[?<options>\]?/, with: "")
    }

    /// Returns a list of a command's own arguments, followed by links to the shared options that it accepts.
    private func describe(_ arguments: [CommandHelp.Argument]) -> [String] {
        let ownArguments = arguments.filter { !Self.isInSharedGroup($0) && !sharedOptions.contains($0) }
        var links = sharedOptions.filter { arguments.contains($0) }.compactMap(\.preferredName).map {
            "[`--\($0.name)`](#shared-options)"
        }
        let titles = arguments.compactMap(\.sectionTitle)
        for group in Self.sharedGroups where titles.contains(group) {
            let heading = "\(group.lowercased()) options"
            let anchor = heading.replacing(" ", with: "-")
            links.append("[\(heading)](#\(anchor))")
        }
        let list = CommandHelp.Argument.list(ownArguments)
        return links.isEmpty ? list : list + ["Accepts \(links.joined(separator: ", ")).", ""]
    }
}
