import ApusBackup
import ApusTransport
import ArgumentParser
import Foundation

/// The settings for a backup folder in object storage.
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

    package init() {}

    /// Rejects a location that is neither a folder nor an S3 URL.
    package func validate(location: String) throws {
        do { if try S3Location(location) != nil { return } } catch { throw ValidationError("\(error)") }
        if let validationError = LocalStore.validationError(to: location) {
            throw ValidationError(validationError + " or s3://BUCKET/PREFIX")
        }
        guard endpoint == nil, region == nil, credentialsFile == nil else {
            throw ValidationError("\"\(location)\" is a local folder; the S3 options need s3://BUCKET/PREFIX")
        }
    }

    /// Opens a backup folder. Each call reads the credentials again.
    package func store(
        at location: String, environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws(OperatorFailure) -> any BackupStore {
        guard let bucket = try S3Location(location) else { return LocalStore(location: location) }
        #if TLS
        // Values from mounted secrets often end with a newline.
        let environment = environment.mapValues { $0.trimmingCharacters(in: .whitespacesAndNewlines) }
            .filter { !$0.value.isEmpty }
        let signer = try S3Signer(
            bucket: bucket.bucket,
            endpoint: endpoint ?? environment["AWS_ENDPOINT_URL_S3"] ?? environment["AWS_ENDPOINT_URL"],
            region: region ?? environment["AWS_REGION"] ?? environment["AWS_DEFAULT_REGION"] ?? "us-east-1",
            credentials: .load(file: credentialsFile, environment: environment))
        return S3Store(folder: bucket, signer: signer)
        #else
        throw .ended(
            """
            cannot use \(bucket): this program was built without S3 support; enable the TLS trait of the \
            apus package, or use a local folder
            """)
        #endif
    }
}
