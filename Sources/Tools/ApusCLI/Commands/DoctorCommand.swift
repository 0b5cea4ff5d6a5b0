import ArgumentParser

struct DoctorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check the data directory of a stopped node and suggest what to do.",
        discussion: "The command reads all data once and changes nothing.")

    @Argument(help: "The data directory.", completion: .directory) var directory: String

    func run() async throws {
        try await Self.perform {
            let diagnosis: DirectoryDiagnosis
            do {
                diagnosis = try DirectoryDiagnosis(of: directory)
            } catch {
                throw OperatorFailure.ended("\(error)")
            }
            Console.print(diagnosis.lines)
            if !diagnosis.faults.isEmpty { throw ExitCode(1) }
        }
    }
}
