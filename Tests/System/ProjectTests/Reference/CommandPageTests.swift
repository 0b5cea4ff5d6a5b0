import ApusCLI
import ApusLoad
import ArgumentParser
import Testing

@testable import ApusNode

@Suite("The CLI and configuration pages match the programs' help", .serialized)
struct CommandPageTests {
    @Test("The reference matches the apus commands")
    func referenceMatchesCommands() throws {
        let root = try CommandHelp.of(OperatorCommand.self)
        // Take the common options from `apus status`, which has no options of its own.
        let common = try #require(root.subcommands?.first { $0.commandName == "status" }).documentedArguments
        let page = ReferencePage("cli")
        try page.expect(section: "overview", toBe: overview(of: root) + root.discussionLines)
        try page.expect(section: "common options", toBe: CommandHelp.Argument.list(common))
        for group in CommandSections.sharedGroups {
            let uses = root.uses(ofGroup: group)
            let options = try #require(uses.first)
            #expect(uses.allSatisfy { $0 == options }, "the \(group) options differ between commands")
            try page.expect(
                section: "\(group.lowercased()) options", toBe: CommandHelp.Argument.list(options))
        }
        let actorArguments = try argumentsThatNameAnActor(in: root)
        try page.expect(section: "actor arguments", toBe: CommandHelp.Argument.list(actorArguments))
        let sections = CommandSections(root: root, omitting: common + actorArguments)
        try page.expect(section: "shared options", toBe: CommandHelp.Argument.list(sections.sharedOptions))
        let commands = try sections.subcommands(of: OperatorCommand.self, root, path: "apus")
        try page.expect(section: "commands", toBe: commands)
    }

    @Test("The reference matches apus-load")
    func referenceMatchesLoadTool() throws {
        let help = try CommandHelp.of(LoadCommand.self)
        let lines =
            [help.abstract ?? "", ""] + help.discussionLines
            + CommandHelp.Argument.list(help.documentedArguments)
        try ReferencePage("cli").expect(section: "apus-load", toBe: lines)
    }

    @Test("The reference matches the node options")
    func referenceMatchesNodeOptions() throws {
        let arguments = try CommandHelp.of(ServeCommand.self).documentedArguments
        var titles = ["General"]
        for title in arguments.compactMap(\.sectionTitle) where !titles.contains(title) {
            titles.append(title)
        }
        let storage = try #require(CommandHelp.of(OperatorCommand.self).uses(ofGroup: "Backup storage").first)
        let storageItems = Set(storage.map(\.listItem))
        #expect(storageItems.isSubset(of: arguments.map(\.listItem)))
        var lines: [String] = []
        for title in titles {
            let options = arguments.filter { ($0.sectionTitle ?? "General") == title }
            let ownOptions = options.filter { !storageItems.contains($0.listItem) }
            lines += ["### \(title)", ""] + CommandHelp.Argument.list(ownOptions)
            if ownOptions != options {
                lines += ["Nodes also accept the [S3 and key options](cli.md#backup-storage-options).", ""]
            }
        }
        try ReferencePage("configuration").expect(section: "options", toBe: lines)
    }

    @Test("Every environment variable is documented")
    func everyEnvironmentVariableIsDocumented() throws {
        let pages = try ReferencePage("cli").text() + ReferencePage("configuration").text()
        let sources = try ReferencePage.sources() + ReferencePage.sources(in: "Examples")
        let read = sources.flatMap { $0.split(separator: "\"") }.filter {
            $0.hasPrefix("APUS_") && $0 != "APUS_" && $0.allSatisfy { $0.isUppercase || $0 == "_" }
        }
        let documented = Set(pages.matches(of: /APUS_[A-Z_]+/).map(\.output))
        #expect(read.contains("APUS_DATA"))
        #expect(Set(read).subtracting(documented) == [])
    }

    @Test("Completion offers commands and values", arguments: [CompletionShell.bash, .zsh, .fish])
    func completionOffersCommandsAndValues(shell: CompletionShell) {
        let script = OperatorCommand.completionScript(for: shell)
        for word in ["rewind", "accept-data-loss", "rollingBack"] {
            #expect(script.contains(word), "\(word)")
        }
    }

    private func overview(of root: CommandHelp) -> [String] {
        let rows = (root.subcommands ?? []).filter { $0.commandName != "help" }.map {
            ["[`apus \($0.commandName)`](#apus-\($0.commandName))", $0.abstract ?? ""]
        }
        return ReferencePage.table(["Command", "Description"], rows)
    }

    /// Returns the positional arguments that many commands share. Each command's usage line shows them.
    private func argumentsThatNameAnActor(in root: CommandHelp) throws -> [CommandHelp.Argument] {
        let commands = try #require(root.subcommands?.first { $0.commandName == "actors" }?.subcommands)
        let arguments = commands.flatMap(\.documentedArguments).filter { $0.kind == "positional" }
        return ["kind", "actor-kind", "key"].compactMap { name in
            arguments.first { $0.valueName == name }
        }
    }
}
