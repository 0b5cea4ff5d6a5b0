import ApusBase
import ApusServer

/// The settings that control upgrades.
enum UpgradeOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--keep-format-version", .number("version", in: 1...Int(FormatVersion.current.rawValue)),
            variables: [.value("APUS_KEEP_FORMAT_VERSION")],
            help: """
                Do not raise the format version above this version automatically, so that you can roll back: \
                10 for release 0.11. A new cluster always has the newest version.
                """
        ) { $0.node.formatVersion = FormatVersion(rawValue: UInt8($1)) }
    ]
}
