import ArgumentParser
import Foundation

/// The `apus new` command, which creates a project from the built-in template.
struct NewCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "new",
        abstract: "Create a Swift package with actors, a workflow, tests and a Dockerfile.")

    @Argument(help: "The directory to create. It must be empty if it exists.", completion: .directory)
    var directory: String

    @Option(
        help: ArgumentHelp(
            "The Git URL or local path of Apus. The default is the checkout that apus was built from.",
            valueName: "url-or-path"), completion: .directory)
    var apus: String?

    @Option(help: "With a Git URL, depend on this branch instead of on the current release.")
    var branch: String?

    @OptionGroup var json: JSONOption

    func run() throws {
        do throws(ProjectError) {
            let folder = URL(fileURLWithPath: directory).standardizedFileURL
            let source = try ApusSource(apus, branch: branch).relative(to: folder)
            try ProjectTemplate(name: folder.lastPathComponent, apus: source).write(to: folder)
            let lines: [String] = [
                "Created \(folder.path). In that directory, run:",
                "  make dev        start a node at http://127.0.0.1:7420, and restart it after each edit",
                "  make test       run the tests",
                "  ./apus status   run an apus command",
            ]
            Console.print(["directory": folder.path], asJSON: json.isSet, or: lines)
        } catch {
            Console.printError("apus: \(error.description)")
            throw ExitCode.failure
        }
    }
}
