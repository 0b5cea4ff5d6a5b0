import ApusBase
import ApusServer

/// The settings that control upgrades.
enum UpgradeOptions: SettingGroup {
    private static let writableVersions: ClosedRange<Int> =
        Int(FormatVersion.oldestWritable.rawValue)...Int(FormatVersion.current.rawValue)

    static let settings: [Setting] = [
        Setting(
            "--keep-format-version", .number("version", in: writableVersions),
            variables: [.value("APUS_KEEP_FORMAT_VERSION")],
            help: """
                Do not raise the format version above this version automatically, so that you can roll back: \
                10 for release 0.11. A new cluster always has the newest version.
                """
        ) { $0.node.formatVersion = FormatVersion(rawValue: UInt8($1)) }
    ]
}
