import Foundation

/// An access key for S3.
struct S3Credentials: Sendable, Equatable {
    var keyID: String
    var secret: String
    var sessionToken: String?
    /// The end of a temporary key, if its source states one.
    var expiry: Date?
}
