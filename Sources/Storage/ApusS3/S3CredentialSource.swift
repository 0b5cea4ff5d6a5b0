#if TLS
import ApusBase
import ApusHTTP
import ApusTransport
import Foundation

/// A source of S3 credentials. A network source is used only if an environment variable specifies its
/// complete URL.
enum S3CredentialSource: Sendable, Equatable {
    case key(S3Credentials)
    case webIdentity(url: String, role: String, session: String, tokenFile: String)
    case container(url: String, token: String?, tokenFile: String?)

    /// Selects the first configured source, in the order of the AWS SDKs.
    /// - Parameters:
    ///   - file: A credentials file in the format of the AWS CLI. It overrides the environment.
    ///   - environment: The non-empty environment variables.
    static func select(file: String?, environment: [String: String]) throws(OperatorFailure) -> Self {
        if file == nil, let keyID = environment["AWS_ACCESS_KEY_ID"] {
            guard let secret = environment["AWS_SECRET_ACCESS_KEY"] else {
                throw .ended("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
            }
            return .key(.init(keyID: keyID, secret: secret, sessionToken: environment["AWS_SESSION_TOKEN"]))
        }
        let named = file ?? environment["AWS_SHARED_CREDENTIALS_FILE"]
        if let named, !FileManager.default.isReadableFile(atPath: named) {
            throw .ended("cannot read the S3 credentials from \(named)")
        }
        if named == nil, let tokenFile = environment["AWS_WEB_IDENTITY_TOKEN_FILE"] {
            guard let role = environment["AWS_ROLE_ARN"],
                let url = environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
            else {
                throw .ended(
                    """
                    a web identity needs AWS_ROLE_ARN and AWS_ENDPOINT_URL_STS, such as \
                    https://sts.REGION.amazonaws.com
                    """)
            }
            return .webIdentity(
                url: url, role: role, session: environment["AWS_ROLE_SESSION_NAME"] ?? "apus",
                tokenFile: tokenFile)
        }
        let profile = try AWSProfile(credentialsFile: file, environment: environment)
        try profile.rejectUnsupportedCredentials()
        if let keyID = profile["aws_access_key_id"], let secret = profile["aws_secret_access_key"] {
            return .key(.init(keyID: keyID, secret: secret, sessionToken: profile["aws_session_token"]))
        }
        guard named == nil, !profile.isSelected else {
            throw .ended(
                """
                \(named ?? "~/.aws/credentials") has no aws_access_key_id and aws_secret_access_key in \
                section [\(profile.name)]; for SSO or a role, use `aws configure export-credentials`
                """)
        }
        guard let url = environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] else {
            throw .ended(
                """
                no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set \
                AWS_CONTAINER_CREDENTIALS_FULL_URI, or pass --s3-credentials-file FILE
                """)
        }
        return .container(
            url: url, token: environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"],
            tokenFile: environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])
    }

    /// Fetches credentials from the source. Token files are reread each time, because Kubernetes rotates
    /// them.
    /// - Throws: `HTTPCallError` if a retry may succeed.
    func load(environment: [String: String]) async throws -> S3Credentials {
        switch self {
        case .key(let credentials): return credentials
        case .webIdentity(let url, let role, let session, let tokenFile):
            let form = [
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
                "RoleSessionName": session, "WebIdentityToken": try Self.token(in: tokenFile),
            ]
            var call = HTTPCall("POST", url, headers: ["Content-Type": "application/x-www-form-urlencoded"])
            call.body = Array(S3Signer.encoded(query: form).utf8)
            let body = try await Self.send(call, environment)
            return try Self.credentials(token: "SessionToken") { S3Listing.text(of: $0, in: body[...]) }
        case .container(let url, let token, let tokenFile):
            var call = HTTPCall("GET", url)
            call.headers["Authorization"] = try tokenFile.map(Self.token) ?? token
            // Bypass proxies, which must not see the credentials. The endpoint is local to the container's
            // host.
            let body = try await Self.send(call, environment.merging(["no_proxy": "*"]) { $1 })
            let members = try? JSONSerialization.jsonObject(with: Data(body)) as? [String: Any]
            return try Self.credentials(token: "Token") { members?[$0] as? String }
        }
    }

    private static func token(in file: String) throws -> String {
        guard let data = FileManager.default.contents(atPath: file) else {
            throw OperatorFailure.ended("cannot read the token for S3 credentials from \(file)")
        }
        return String(decoding: data, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
    }

    private static func send(_ call: HTTPCall, _ environment: [String: String]) async throws -> [UInt8] {
        var call = call
        call.timeout = .seconds(10)
        call.answerBytesMax = 64 << 10
        let transport = HTTPTransport(environment: environment)
        defer { withExtendedLifetime(transport) {} }
        let response: HTTPAnswer
        do {
            response = try await transport.perform(call)
        } catch let error as HTTPCallError {
            throw HTTPCallError.unreachable("the credentials endpoint did not respond (\(error))")
        }
        if response.status == 200 { return response.body }
        let problem = "the credentials endpoint returned \(response.awsSummary)"
        if response.isTemporaryAWSError { throw HTTPCallError.unreachable(problem) }
        throw OperatorFailure.ended(problem)
    }

    private static func credentials(token: String, _ field: (String) -> String?) throws -> S3Credentials {
        guard let keyID = field("AccessKeyId"), let secret = field("SecretAccessKey") else {
            throw OperatorFailure.ended(
                "the credentials endpoint returned no AccessKeyId and SecretAccessKey")
        }
        let expiry = field("Expiration").flatMap(SQLDate.date(from:))
        return S3Credentials(keyID: keyID, secret: secret, sessionToken: field(token), expiry: expiry)
    }
}
#endif
