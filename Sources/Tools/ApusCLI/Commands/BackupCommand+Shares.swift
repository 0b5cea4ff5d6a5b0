import ApusBackup
import ApusBase
import ApusProtocol
import ApusStorage
import ArgumentParser

/// The options that divide a restore among the nodes of a new cluster.
struct ShareOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("The plan that --shares writes, and that --share reads.", valueName: "file"),
        completion: .file())
    var plan: String?

    @Option(
        help: ArgumentHelp(
            "Only write a plan for this many nodes. The data directory needs temporary room for one share.",
            valueName: "count"))
    var shares: Int?

    @Option(help: ArgumentHelp("Restore this share of the plan, counting from 1.", valueName: "number"))
    var share: Int?

    func validate() throws {
        let modeCount: Int = [shares, share].count { $0 != nil }
        guard modeCount == (plan == nil ? 0 : 1) else {
            throw ValidationError("pass --plan together with either --shares or --share")
        }
    }
}

extension BackupCommand.Restore {
    func writePlan(for point: RestorePoint, shareCount: Int, to file: String) async throws {
        // Fail before the download, and never replace a plan from which shares may be staged.
        guard !StoreFile.exists(file) else {
            throw OperatorFailure.ended("\(file) already exists; remove it, or pass a new file as --plan")
        }
        _ = try OutputFile(path: file)
        let (plan, report) = try await point.plan(shareCount: shareCount, hold.choice(), scratch: data)
        report.print(isJSON: json.isSet)
        try OutputFile.write(plan.encoded(), to: file)
        let lines: [String] =
            [
                "planned the restore of backup \(plan.name) in \(shareCount) shares; copy \(file) to each "
                    + "node, and restore one share on each with --plan and --share 1 to \(shareCount)",
                "messages and changes that were acknowledged after the backup are not included",
                Self.repeatedFiringsWarning, report.isOnHold ? HoldAPI.notice : Self.resumeNotice,
            ] + Self.notes(on: report.accessTokens)
        var planned = RestoredBackupReport(name: plan.name, plan.manifest, report)
        planned.plan = file
        planned.shares = shareCount
        Console.print(planned, asJSON: json.isSet, or: lines)
    }

    func stageShare(_ number: Int, of file: String, from folder: BackupFolder) async throws {
        let plan: RestorePlan = try RestorePlan.decode(Self.read(file), path: file)
        guard let share = plan.share(number) else {
            throw OperatorFailure.ended("\(file) has the shares 1 to \(plan.shareCount), but not \(number)")
        }
        try await plan.stage(share, from: folder, into: data)
        let report: JSONMembers = [
            "name": plan.name, "cluster": plan.manifest.cluster, "onHold": plan.isOnHold, "directory": data,
            "plan": file, "shares": plan.shareCount, "share": number,
        ]
        let line: String = "restored \(share) into \(data); \(Self.nextStep(withShareIn: data))"
        Console.print(report, asJSON: json.isSet, or: [line])
    }

    /// Explains how to start a directory that contains a share.
    static func nextStep(withShareIn directory: String) -> String {
        "\(nextStep(in: directory)) and --mesh, and bootstrap a cluster with the nodes of all other shares"
    }

    private static func read(_ file: String) throws(OperatorFailure) -> [UInt8] {
        let bytes: [UInt8]?
        do {
            bytes = try StoreFile.read(file)
        } catch {
            throw .ended("\(error)")
        }
        guard let bytes else { throw .ended("\(file) does not exist; create the plan with --shares") }
        return bytes
    }
}
