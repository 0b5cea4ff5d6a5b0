import ApusBackup
import ApusTransport
import ArgumentParser
import Foundation

#if TLS
import ApusHTTP
#endif

/// The settings for a backup folder: its encryption key, and its server if it is in object storage.
package struct S3Options: ParsableArguments {
    @Option(
        name: .customLong("s3-endpoint"),
        help: ArgumentHelp(
            """
            The URL of an S3-compatible server (default: Amazon S3). Environment: AWS_ENDPOINT_URL_S3 or \
            AWS_ENDPOINT_URL.
            """, valueName: "url"))
    package var endpoint: String?

    @Option(
        name: .customLong("s3-region"),
        help: ArgumentHelp(
            "The bucket's region (default: us-east-1). Environment: AWS_REGION or AWS_DEFAULT_REGION.",
            valueName: "region"))
    package var region: String?

    @Option(
        name: .customLong("s3-credentials-file"),
        help: ArgumentHelp(
            """
            A credentials file in the format of the AWS CLI. Environment: AWS_SHARED_CREDENTIALS_FILE, or \
            AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the key itself.
            """, valueName: "file"), completion: .file())
    package var credentialsFile: String?

    @Flag(
        name: .customLong("s3-virtual-hosted"),
        help: "Put the bucket into the endpoint's host name, as Alibaba OSS and Tencent COS require.")
    package var isVirtualHosted: Bool = false

    @Option(
        name: .customLong("s3-encryption"),
        help: ArgumentHelp(
            "Request server-side encryption: AES256, aws:kms or aws:kms:KEY.", valueName: "method"))
    package var encryption: String?

    @Option(
        name: .customLong("backup-key-file"),
        help: ArgumentHelp(
            """
            A file with the key that encrypts the backups, such as the output of `openssl rand -hex 32`. \
            Environment: APUS_BACKUP_KEY_FILE.
            """, valueName: "file"), completion: .file())
    package var keyFile: String?

    package init() {}

    /// The given options, so that a suggested command opens the same folder.
    package var arguments: [String] {
        let options: KeyValuePairs<String, String?> = [
            "--s3-endpoint": endpoint, "--s3-region": region, "--s3-credentials-file": credentialsFile,
            "--s3-encryption": encryption, "--backup-key-file": keyFile,
        ]
        let words: [String] = options.flatMap { name, value in value.map { [name, $0] } ?? [] }
        return isVirtualHosted ? words + ["--s3-virtual-hosted"] : words
    }

    /// Rejects a location that is neither a folder nor an S3 URL.
    package func validate(location: String) throws {
        do {
            if try S3Location(location) != nil { return }
        } catch {
            throw ValidationError("\(error)")
        }
        if let validationError = LocalStore.validationError(for: location) {
            throw ValidationError(validationError + " or s3://BUCKET/PREFIX")
        }
        guard endpoint == nil, region == nil, credentialsFile == nil, encryption == nil, !isVirtualHosted
        else {
            throw ValidationError("\"\(location)\" is a local folder; the S3 options need s3://BUCKET/PREFIX")
        }
    }

    /// Opens a backup folder.
    package func folder(
        at location: String, environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws(OperatorFailure) -> BackupFolder {
        let store = try plainStore(at: location, environment: environment)
        let inherited = environment["APUS_BACKUP_KEY_FILE"].flatMap { $0.isEmpty ? nil : $0 }
        guard let keyFile = keyFile ?? inherited else { return BackupFolder(store: store) }
        return BackupFolder(store: try EncryptedStore(store, keyFile: keyFile))
    }

    private func plainStore(
        at location: String, environment: [String: String]
    ) throws(OperatorFailure) -> any BackupStore {
        guard let bucket = try S3Location(location) else { return LocalStore(location: location) }
        #if TLS
        // Trim the values, because those from mounted secrets often end with a newline.
        var environment = environment.mapValues { $0.trimmingCharacters(in: .whitespacesAndNewlines) }
            .filter { !$0.value.isEmpty }
        let profile = try AWSProfile(credentialsFile: credentialsFile, environment: environment)
        func setting(_ name: String, _ variables: String...) -> String? {
            variables.compactMap { environment[$0] }.first ?? profile[name]
        }
        if let bundle = setting("ca_bundle", "AWS_CA_BUNDLE") { environment["SSL_CERT_FILE"] = bundle }
        let signer = try S3Signer(
            bucket: bucket.bucket,
            endpoint: endpoint == nil ? profile.s3Endpoint(environment: environment) : endpoint,
            region: region ?? setting("region", "AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1",
            isVirtualHosted: isVirtualHosted || profile["s3.addressing_style"] == "virtual")
        return S3Store(
            folder: bucket, signer: signer,
            credentials: try S3CredentialCache(file: credentialsFile, environment: environment),
            transport: HTTPTransport(environment: environment), encryptionHeaders: try encryptionHeaders())
        #else
        throw .ended(
            """
            cannot use \(bucket): this program was built without S3 support; enable the TLS trait of the \
            apus package, or use a local folder
            """)
        #endif
    }

    private func encryptionHeaders() throws(OperatorFailure) -> [String: String] {
        guard let encryption else { return [:] }
        let name = "x-amz-server-side-encryption"
        if ["AES256", "aws:kms", "aws:kms:dsse"].contains(encryption) { return [name: encryption] }
        guard let key = encryption.wholeMatch(of: /aws:kms:(\S+)/)?.1 else {
            throw .ended("--s3-encryption is \"\(encryption)\"; expected AES256, aws:kms or aws:kms:KEY")
        }
        return [name: "aws:kms", name + "-aws-kms-key-id": String(key)]
    }
}
