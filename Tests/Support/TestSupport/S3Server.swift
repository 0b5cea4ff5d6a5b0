import Foundation

/// An S3 server on loopback, shared by all tests of the process. See `Tests/Interop/s3_server.py`.
package final class S3Server: Sendable {
    /// The server's URL.
    package let endpoint: String
    /// Retained to keep the server's standard input open. The server exits when this process does.
    private let program: PythonProgram

    private static let startTask = Task { try await S3Server() }

    /// The running server, which has the bucket `backups`.
    package static var shared: S3Server { get async throws { try await startTask.value } }

    private init() async throws {
        program = try PythonProgram("s3_server.py")
        endpoint = "http://127.0.0.1:\(try await program.readLine())"
    }

    /// Writes dummy credentials to a file, and returns the options with which `apus` uses this server.
    package func options(credentialsFile: String, secret: String = "test-secret") throws -> [String] {
        try "[default]\naws_access_key_id = test-key\naws_secret_access_key = \(secret)\n"
            .write(toFile: credentialsFile, atomically: false, encoding: .utf8)
        return [
            "--s3-endpoint", endpoint, "--s3-region", "us-east-1", "--s3-credentials-file", credentialsFile,
        ]
    }
}
