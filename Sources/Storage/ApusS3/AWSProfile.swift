import ApusBase
import ApusTransport
import Foundation

/// The settings of one profile in the configuration and credentials files of the AWS CLI.
///
/// A setting that selects another server or identity is either followed or rejected, never ignored (A81).
struct AWSProfile: Sendable {
    /// The settings of each section. A nested setting has a name such as `s3.addressing_style`.
    private typealias Sections = [String: [String: String]]

    /// The settings with which the AWS CLI obtains credentials in a way that Apus does not implement.
    private static let unsupportedSources: [String] = [
        "role_arn", "web_identity_token_file", "sso_session", "sso_start_url", "credential_process",
    ]

    let name: String
    /// Whether a variable names the profile.
    let isSelected: Bool
    /// Whether a configuration file exists but lacks the profile, whose name is then probably mistyped.
    private let isMissing: Bool
    private var values: [String: String]
    private let configuration: Sections

    /// Loads the profile that `AWS_PROFILE` or `AWS_DEFAULT_PROFILE` names, or `default`. `credentialsFile`
    /// overrides the path of the credentials file.
    init(credentialsFile: String?, environment: [String: String]) throws(OperatorFailure) {
        let names: Set<String> = Set(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].compactMap { environment[$0] })
        // The versions of the AWS CLI disagree about which variable takes precedence.
        guard names.count <= 1 else { throw .ended("AWS_PROFILE and AWS_DEFAULT_PROFILE differ; unset one") }
        name = names.first ?? "default"
        isSelected = !names.isEmpty
        let folder = environment["HOME"].map { $0 + "/.aws/" }
        configuration = Self.sections(of: environment["AWS_CONFIG_FILE"] ?? folder.map { $0 + "config" })
        let named = credentialsFile ?? environment["AWS_SHARED_CREDENTIALS_FILE"]
        let stored: Sections = Self.sections(of: named ?? folder.map { $0 + "credentials" })
        let settings = configuration["profile \(name)"] ?? configuration[name]
        let credentials = stored[name] ?? stored["profile \(name)"]
        isMissing = name != "default" && !configuration.isEmpty && settings == nil && credentials == nil
        values = settings ?? [:]
        // Drop the configuration file's credentials, so that values from the two files are never mixed.
        if named != nil || credentials?["aws_access_key_id"] != nil {
            values = values.filter { !$0.key.hasPrefix("aws_") && $0.key != "credential_process" }
        }
        // Login tools store the session of an SSO or role profile under that profile's name.
        let isExported: Bool = credentials?["aws_session_token"] != nil && values["source_profile"] != name
        if credentialsFile != nil || isExported {
            values = values.filter { !Self.unsupportedSources.contains($0.key) }
        }
        values.merge(credentials ?? [:]) { $1 }
    }

    subscript(setting: String) -> String? { values[setting] }

    /// Throws if the AWS CLI would use another identity than the profile's access key.
    func rejectUnsupportedCredentials() throws(OperatorFailure) {
        guard let setting = Self.unsupportedSources.first(where: { values[$0] != nil }) else { return }
        throw .ended(
            """
            the AWS profile "\(name)" has \(setting), which is not supported; for SSO or a role, use `aws \
            configure export-credentials`
            """)
    }

    /// Returns the configured S3 endpoint in the order of the AWS SDKs, or `nil` for Amazon's default.
    func s3Endpoint(environment: [String: String]) throws(OperatorFailure) -> String? {
        func isEnabled(_ setting: String) -> Bool {
            (environment["AWS_" + setting.uppercased()] ?? values[setting])?.lowercased() == "true"
        }
        if !isEnabled("ignore_configured_endpoint_urls") {
            if let url = environment["AWS_ENDPOINT_URL_S3"] ?? environment["AWS_ENDPOINT_URL"] { return url }
            if let url = try ownEndpoint() { return url }
        }
        let variants: [String] = [
            "use_fips_endpoint", "use_dualstack_endpoint", "s3.use_dualstack_endpoint",
            "s3.use_accelerate_endpoint",
        ]
        guard let variant = variants.first(where: isEnabled) else { return nil }
        throw .ended("the AWS setting \(variant) is not supported; pass that endpoint with --s3-endpoint")
    }

    private func ownEndpoint() throws(OperatorFailure) -> String? {
        if isMissing { throw .ended("the AWS configuration and credentials files have no section [\(name)]") }
        if let services = values["services"] {
            guard let section = configuration["services \(services)"] else {
                throw .ended("the AWS profile \"\(name)\" refers to a missing section [services \(services)]")
            }
            if let url = section["s3.endpoint_url"] { return url }
        }
        // Only a plugin of the AWS CLI reads an endpoint that is nested in the profile itself.
        let urls: Set<String> = Set(["endpoint_url", "s3.endpoint_url"].compactMap { values[$0] })
        guard urls.count <= 1 else {
            throw .ended("the AWS profile \"\(name)\" has two values of endpoint_url; pass --s3-endpoint")
        }
        return urls.first
    }

    private static func sections(of path: String?) -> Sections {
        guard let path, let data = FileManager.default.contents(atPath: path),
            let content = UserText.decodeRepairing([UInt8](data))
        else { return [:] }
        var sections: Sections = [:]
        var section = ""
        // The last setting without a value. Lines with more indentation belong to it.
        var parent: (name: String, indentation: Int)?
        for text in content.split(whereSeparator: \.isNewline) {
            let line = text.trimmingCharacters(in: .whitespaces)
            if line.hasPrefix("[") {
                section = line.dropFirst().prefix { $0 != "]" }.split { " \t\"'".contains($0) }
                    .joined(separator: " ")
                sections[section] = sections[section] ?? [:]
                parent = nil
            } else if !"#;".contains(line.first ?? "#"), let mark = line.firstIndex(where: "=:".contains) {
                let name: String = line[..<mark].trimmingCharacters(in: .whitespaces).lowercased()
                let value: String = line[mark...].dropFirst().trimmingCharacters(in: .whitespaces)
                let indentation: Int = text.prefix(while: \.isWhitespace).count
                if indentation <= parent?.indentation ?? 0 { parent = nil }
                if value.isEmpty {
                    parent = parent ?? (name, indentation)
                } else {
                    sections[section]?[parent.map { "\($0.name).\(name)" } ?? name] = value
                }
            }
        }
        return sections
    }
}
