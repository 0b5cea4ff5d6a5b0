import ApusBase
import ArgumentParser

/// The flags that control upgrades.
struct UpgradeOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Do not raise the format version above this version automatically, so that you can roll back: 1 \
            for release 0.1, 2 for release 0.2, and so on. A new cluster always has the newest version. \
            Environment: APUS_KEEP_FORMAT_VERSION.
            """, valueName: "version"))
    var keepFormatVersion: Int?

    func validate() throws { _ = try formatVersion }

    /// The highest format version to which the node automatically upgrades its data.
    var formatVersion: FormatVersion {
        get throws {
            guard let number = try ServeCommand.number(keepFormatVersion, "APUS_KEEP_FORMAT_VERSION") else {
                return .current
            }
            guard 1...Int(FormatVersion.current.rawValue) ~= number else {
                throw ValidationError(
                    "--keep-format-version is \(number); expected 1 to \(FormatVersion.current)")
            }
            return FormatVersion(rawValue: UInt8(number))
        }
    }
}
