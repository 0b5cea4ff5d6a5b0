import Foundation

/// The settings of one profile in the configuration and credentials files of the AWS CLI.
struct AWSProfile: Sendable {
    let name: String
    private var values: [String: String] = [:]

    /// Loads the profile that `AWS_PROFILE` names, or `default`. `credentialsFile` overrides the path of the
    /// credentials file.
    init(credentialsFile: String?, environment: [String: String]) {
        name = environment["AWS_PROFILE"] ?? "default"
        let folder = environment["HOME"].map { $0 + "/.aws/" }
        let configuration = environment["AWS_CONFIG_FILE"] ?? folder.map { $0 + "config" }
        let named = credentialsFile ?? environment["AWS_SHARED_CREDENTIALS_FILE"]
        let credentials = section(of: named ?? folder.map { $0 + "credentials" })
        values = section(of: configuration)
        // Drop the configuration file's credentials, so that values from the two files are never mixed.
        if named != nil || credentials["aws_access_key_id"] != nil {
            values = values.filter { !$0.key.hasPrefix("aws_") }
        }
        values.merge(credentials) { $1 }
    }

    subscript(setting: String) -> String? { values[setting] }

    private func section(of path: String?) -> [String: String] {
        guard let path, let data = FileManager.default.contents(atPath: path) else { return [:] }
        let padding = CharacterSet.whitespaces.union(CharacterSet(charactersIn: "\u{FEFF}"))
        var values: [String: String] = [:]
        var isInside = false
        for text in String(decoding: data, as: UTF8.self).split(whereSeparator: \.isNewline) {
            let line = text.trimmingCharacters(in: padding)
            if line.hasPrefix("[") {
                isInside = line.hasPrefix("[\(name)]") || line.hasPrefix("[profile \(name)]")
            }
            let pair = line.split(separator: "=", maxSplits: 1).map { $0.trimmingCharacters(in: padding) }
            if isInside, pair.count == 2 { values[pair[0].lowercased()] = pair[1] }
        }
        return values
    }
}
