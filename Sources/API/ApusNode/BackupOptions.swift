import ApusBackup
import ApusProtocol
import ApusS3
import ArgumentParser

/// The command-line flags that configure continuous backup.
struct BackupOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Back up every change to this folder or s3://BUCKET/PREFIX. All nodes of a cluster must share the \
            location. Environment: APUS_BACKUP_TO.
            """, valueName: "folder"))
    var backupTo: String?

    @Option(
        help: ArgumentHelp(
            "How far back you can restore (default: 7d). Environment: APUS_BACKUP_RETENTION.",
            valueName: "time"))
    var backupRetention: String?

    @Option(
        help: ArgumentHelp(
            "The time between base backups (default: 1h). Environment: APUS_BACKUP_BASE_EVERY.",
            valueName: "time"))
    var backupBaseEvery: String?

    @OptionGroup var storage: S3Options

    private var location: String? { backupTo ?? ServeCommand.environment("APUS_BACKUP_TO") }

    func validate() throws {
        _ = try (retention, baseInterval)
        if let location { return try storage.validate(location: location) }
        if [backupRetention, backupBaseEvery, storage.keyFile, storage.endpoint].contains(where: { $0 != nil }
        ) {
            throw ValidationError("the backup options require --backup-to FOLDER")
        }
    }

    func settings() throws -> ContinuousBackup.Settings? {
        guard let location else { return nil }
        var settings = ContinuousBackup.Settings(destination: try storage.folder(at: location).store)
        settings.retention = try retention ?? settings.retention
        settings.baseInterval = try baseInterval ?? settings.baseInterval
        return settings
    }

    /// Converts an embedded node's configuration to backup settings. Returns nil if it has no backup
    /// location.
    static func settings(of configuration: ApusNode.Configuration) throws -> ContinuousBackup.Settings? {
        guard let location = configuration.backupLocation else { return nil }
        var options = try parse(["--backup-to=" + location])
        options.storage.keyFile = configuration.backupKeyFile
        options.backupRetention = "\(configuration.backupRetention.components.seconds)s"
        return try options.settings()
    }

    private var retention: Duration? {
        get throws { try Self.duration(backupRetention, "--backup-retention", "APUS_BACKUP_RETENTION") }
    }

    private var baseInterval: Duration? {
        get throws { try Self.duration(backupBaseEvery, "--backup-base-every", "APUS_BACKUP_BASE_EVERY") }
    }

    private static func duration(_ value: String?, _ flag: String, _ variable: String) throws -> Duration? {
        guard let text = value ?? ServeCommand.environment(variable) else { return nil }
        let setting: String = "\(value == nil ? variable : flag) is \"\(text)\""
        let seconds: UInt64
        do {
            seconds = try Quantity.seconds(text)
        } catch {
            throw ValidationError("\(setting); \(error)")
        }
        guard 1...3_650 * 86_400 ~= seconds else {
            throw ValidationError("\(setting); expected 1s to 3650d, such as 12h or 30d")
        }
        return .seconds(seconds)
    }
}
