#if TLS
import ApusTransport
import Foundation

/// Caches S3 credentials until half of their lifetime has passed, or until S3 rejects them.
actor S3CredentialCache {
    private let file: String?
    private let environment: [String: String]
    private var cached: S3Credentials?
    private var renewAt: Date = .distantPast
    /// The running renewal, which concurrent requests share.
    private var renewalTask: Task<S3Credentials, any Error>?

    /// Creates the cache. Throws if no credential source is configured correctly. Sends no network requests.
    init(file: String?, environment: [String: String]) throws(OperatorFailure) {
        self.file = file
        self.environment = environment
        _ = try S3CredentialSource.select(file: file, environment: environment)
    }

    /// Returns the cached credentials, after renewing them if renewal is due. Pass the credentials that S3
    /// has just rejected as `rejected`. If they are still cached, they are renewed immediately.
    func current(
        replacing rejected: S3Credentials? = nil, at now: Date = Date()
    ) async throws -> S3Credentials {
        if let cached, cached != rejected, now < renewAt { return cached }
        let task = renewalTask ?? Task { try await renew(at: now) }
        renewalTask = task
        do {
            return try await task.value
        } catch {
            // If the credential source is unavailable, keep using the cached key until it expires.
            guard let cached, cached != rejected, now < cached.expiry ?? .distantFuture else { throw error }
            renewAt = now + 30
            return cached
        }
    }

    private func renew(at now: Date) async throws -> S3Credentials {
        defer { renewalTask = nil }
        let key = try await S3CredentialSource.select(file: file, environment: environment).load(
            environment: environment)
        cached = key
        renewAt = now + max(10, key.expiry.map { $0.timeIntervalSince(now) / 2 } ?? 300)
        return key
    }
}
#endif
