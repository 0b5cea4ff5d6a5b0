import ApusBase

/// An error whose description Apus builds from an address or a response of another service.
package protocol SummarizedError: Error {
    /// A description without those details, for readers that may not see them, such as a model.
    var summary: String { get }
    /// The service's explanation of an invalid request, with which a model can correct its arguments.
    var rejectionReason: String? { get }
}

/// The stored value of a `SummarizedError`.
package struct ErrorSummary: Error, Codable {
    /// Keeps the JSON within `ErrorValue.bytesMax`, even if every byte needs an escape sequence.
    private static let reasonBytesMax: Int = 2_048

    package let summary: String
    package let rejectionReason: String?

    init(_ error: any SummarizedError) {
        summary = error.summary
        rejectionReason = error.rejectionReason?.prefix(bytes: Self.reasonBytesMax)
    }
}
