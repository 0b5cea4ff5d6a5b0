import Foundation

/// An access key for S3.
struct S3Credentials: Sendable, Equatable {
    var keyID: String
    var secret: String
    var sessionToken: String?
    /// The expiry time of a temporary key, if its source reports one.
    var expiry: Date?
}
