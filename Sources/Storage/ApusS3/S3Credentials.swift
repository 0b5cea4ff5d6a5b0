import ApusTransport
import Foundation

/// An access key for S3. Apus reads it from the environment or a file, and never from the network.
struct S3Credentials: Sendable, Equatable {
    var keyID: String
    var secret: String
    var sessionToken: String?

    /// - Parameters:
    ///   - file: A credentials file in the format of the AWS CLI. It overrides the environment.
    ///   - environment: The non-empty environment variables.
    static func load(file: String?, environment: [String: String]) throws(OperatorFailure) -> Self {
        if file == nil, let keyID = environment["AWS_ACCESS_KEY_ID"] {
            guard let secret = environment["AWS_SECRET_ACCESS_KEY"] else {
                throw .ended("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
            }
            return Self(keyID: keyID, secret: secret, sessionToken: environment["AWS_SESSION_TOKEN"])
        }
        guard let file = file ?? environment["AWS_SHARED_CREDENTIALS_FILE"] else {
            throw .ended(
                """
                no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass \
                --s3-credentials-file FILE
                """)
        }
        guard let data = FileManager.default.contents(atPath: file) else {
            throw .ended("cannot read the S3 credentials from \(file)")
        }
        let profile = environment["AWS_PROFILE"] ?? "default"
        let values = section(profile, of: String(decoding: data, as: UTF8.self))
        guard let keyID = values["aws_access_key_id"], let secret = values["aws_secret_access_key"] else {
            throw .ended("\(file) has no aws_access_key_id and aws_secret_access_key in section [\(profile)]")
        }
        return Self(keyID: keyID, secret: secret, sessionToken: values["aws_session_token"])
    }

    private static func section(_ name: String, of text: String) -> [String: String] {
        let padding = CharacterSet.whitespaces.union(CharacterSet(charactersIn: "\u{FEFF}"))
        var values: [String: String] = [:]
        var isInside = false
        for line in text.split(whereSeparator: \.isNewline).map({ $0.trimmingCharacters(in: padding) }) {
            if line.hasPrefix("[") { isInside = line.hasPrefix("[\(name)]") }
            let pair = line.split(separator: "=", maxSplits: 1).map { $0.trimmingCharacters(in: padding) }
            if isInside, pair.count == 2 { values[pair[0].lowercased()] = pair[1] }
        }
        return values
    }
}
