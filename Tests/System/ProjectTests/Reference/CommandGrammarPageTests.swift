import ApusCLI
import ApusLoad
import ArgumentParser
import Testing

/// One command, with the properties that all commands must have in common.
private struct Command {
    /// The words after the program's name.
    let path: [String]
    let arguments: [CommandHelp.Argument]

    /// Returns the commands in a tree that have no subcommands.
    static func all(in help: CommandHelp, at path: [String] = []) -> [Command] {
        let subcommands: [CommandHelp] = (help.subcommands ?? []).filter { $0.commandName != "help" }
        if subcommands.isEmpty { return [Command(path: path, arguments: help.documentedArguments)] }
        return subcommands.flatMap { all(in: $0, at: path + [$0.commandName]) }
    }

    var name: String { path.joined(separator: " ") }
    var hasFilter: Bool { arguments.contains { $0.sectionTitle == "Filter" } }
    var durations: [CommandHelp.Argument] { arguments.filter { $0.valueName == "duration" } }

    /// Placeholders for the required arguments, whose absence the parser would report first.
    var requiredWords: [String] {
        arguments.filter { !$0.isOptional }.flatMap { argument in
            argument.kind == "positional" ? ["1"] : ["--" + (argument.preferredName?.name ?? ""), "1"]
        }
    }

    func option(_ name: String) -> CommandHelp.Argument? {
        arguments.first { $0.kind != "positional" && $0.preferredName?.name == name }
    }

    var row: [String] {
        let ownDurations: [String] = durations.filter { $0.sectionTitle != "Filter" }.map {
            "`--\($0.preferredName?.name ?? "")`"
        }
        let marks: [String] = [
            option("json") != nil, hasFilter, option("preview") != nil, option("yes") != nil,
        ].map {
            $0 ? "yes" : ""
        }
        let link: String = "[`\(name)`](#apus-\(path.joined(separator: "-")))"
        return [link] + marks + [ownDurations.joined(separator: ", ")]
    }
}

@Suite("All commands share one grammar", .serialized)
struct CommandGrammarPageTests {
    private static let commands = Result { Command.all(in: try CommandHelp.of(OperatorCommand.self)) }

    @Test("The reference has the table of all commands")
    func referenceHasTable() throws {
        let header = ["Command", "`--json`", "Filter", "`--preview`", "`--yes`", "Durations"]
        let table: [String] = ReferencePage.table(header, try Self.commands.get().map(\.row))
        try ReferencePage("cli").expect(section: "comparison", toBe: table)
    }

    @Test("Every command accepts --json")
    func everyCommandAcceptsJSON() throws {
        #expect(try Self.commands.get().filter { $0.option("json") == nil }.map(\.name) == [])
    }

    @Test("A command with --yes has a preview")
    func confirmationHasPreview() throws {
        for command in try Self.commands.get() where command.option("yes") != nil {
            #expect(command.option("preview") != nil, "\(command.name)")
        }
    }

    @Test("Every list of actors accepts the filter options")
    func listsAcceptFilters() throws {
        let commands: [Command] = try Self.commands.get()
        let filtered: Set<String> = Set(commands.filter(\.hasFilter).map(\.name))
        let lists: Set<String> = [
            "actors list", "actors count", "runs list", "runs owed", "runs stuck", "schedules list",
            "queues undelivered",
        ]
        #expect(lists.subtracting(filtered) == [])
        // A token is restricted to kinds.
        let ownKinds: [Command] = commands.filter { $0.option("kind") != nil && !$0.hasFilter }
        #expect(ownKinds.map(\.name) == ["tokens create"])
    }

    @Test("Every duration accepts seconds, minutes and days")
    func durationsAcceptUnits() throws {
        // The filter options are the same in all commands.
        let commands: [Command] = try Self.commands.get()
        for command in commands {
            try checkDurations(
                of: command, includingFilter: command.name == "actors list", OperatorCommand.self)
        }
        for command in Command.all(in: try CommandHelp.of(LoadCommand.self)) {
            try checkDurations(of: command, includingFilter: false, LoadCommand.self)
        }
    }

    private func checkDurations(
        of command: Command, includingFilter: Bool, _ program: any ParsableCommand.Type
    ) throws {
        for option in command.arguments where option.kind == "option" {
            let name: String = "--" + (option.preferredName?.name ?? "")
            guard option.valueName == "duration" else {
                let text: String = "\(name) \(option.valueName ?? "") \(option.abstract ?? "")".lowercased()
                #expect(
                    !text.contains(/seconds|minutes|hours|days|how long|--timeout/), "\(command.name) \(name)"
                )
                continue
            }
            if option.sectionTitle == "Filter", !includingFilter { continue }
            func rejectsSpelling(_ value: String) -> Bool {
                do {
                    _ = try program.parseAsRoot(command.path + command.requiredWords + [name, value])
                    return false
                } catch {
                    // Other errors concern the range, or the placeholders of the required arguments.
                    return program.message(for: error).contains(/is invalid for|expected a duration/)
                }
            }
            let rejected: [String] = ["30s", "5m", "2d", "5x"].filter(rejectsSpelling)
            #expect(rejected == ["5x"], "\(command.name) \(name)")
        }
    }
}
