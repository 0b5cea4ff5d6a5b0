import ApusBase
import ApusS3
import ArgumentParser

/// The command line of a node.
struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: programName, abstract: "Serve this program's actors until SIGTERM or SIGINT.",
        discussion:
            "You can put the word `serve` before the options. Options override environment variables.",
        version: "\(programName), on Apus \(Release.version)")

    /// The name under which the program was invoked.
    private static var programName: String {
        CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? "serve"
    }

    @OptionGroup var general: SettingFlags<GeneralOptions>
    @OptionGroup(title: "TLS") var tls: SettingFlags<TLSOptions>
    @OptionGroup(title: "Access control") var access: SettingFlags<AccessOptions>
    @OptionGroup(title: "JSON Web Tokens") var jwt: SettingFlags<JWTOptions>
    @OptionGroup(title: "Cluster") var cluster: SettingFlags<ClusterOptions>
    @OptionGroup(title: "Upgrades") var upgrades: SettingFlags<UpgradeOptions>
    @OptionGroup(title: "Continuous backup") var backup: SettingFlags<BackupOptions>
    @OptionGroup(title: "Continuous backup") var storage: S3Options
    @OptionGroup(title: "Disk") var disk: SettingFlags<DiskOptions>
    @OptionGroup(title: "Threads") var threads: SettingFlags<ThreadOptions>
    @OptionGroup(title: "Capacity") var capacity: SettingFlags<CapacityOptions>

    @Option(
        help: ArgumentHelp(
            """
            Instead of serving, replay the runs in this file (created by `apus runs save`) and list those \
            that are incompatible with this program. Exit with status 1 if there are any.
            """, valueName: "file"))
    var verify: String?

    /// The file through which `apus verify` communicates with this program.
    @Option(help: .private)
    var deployCheck: String?

    /// Every setting, with the values of its flag.
    var arguments: [SettingArguments] {
        let groups: [[SettingArguments]] = [
            general.arguments, tls.arguments, access.arguments, jwt.arguments, cluster.arguments,
            upgrades.arguments, backup.arguments, disk.arguments, threads.arguments, capacity.arguments,
        ]
        return groups.flatMap { $0 }
    }

    /// Merges the flags with the environment, and validates the result.
    func options(environment: [String: String]) throws -> NodeOptions {
        try NodeOptions(arguments, storage: storage, environment: environment)
    }
}
