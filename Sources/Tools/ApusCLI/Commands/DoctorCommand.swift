import ApusMesh
import ArgumentParser

struct DoctorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check the data directory of a stopped node and suggest what to do.",
        discussion: "The command reads all data once and changes nothing.")

    @Argument(help: "The data directory.", completion: .directory) var directory: String
    @OptionGroup var json: JSONOption

    func run() async throws {
        try await Self.perform {
            // The directory has files of both the single node and the member, which would look like damage.
            guard !SingleNodeAdoption(of: directory).isUnfinished else {
                let advice = "`apus cluster init` was interrupted. Start the node with --mesh to finish it."
                Console.print(DirectoryDiagnosis.Report(advice: [advice]), asJSON: json.isSet, or: [advice])
                return
            }
            let diagnosis: DirectoryDiagnosis
            do {
                diagnosis = try DirectoryDiagnosis(of: directory)
            } catch {
                throw OperatorFailure.ended("\(error)")
            }
            Console.print(diagnosis.report, asJSON: json.isSet, or: diagnosis.lines)
            if !diagnosis.faults.isEmpty { throw ExitCode(1) }
        }
    }
}
