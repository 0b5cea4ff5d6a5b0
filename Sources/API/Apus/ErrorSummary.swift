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

    /// The stored summaries of a request that the service may have executed.
    package static let brokenOff: String = "the connection closed before the response arrived"
    package static let timedOut: String = "the request timed out"

    package let summary: String
    package let rejectionReason: String?

    package var isResponseLost: Bool { [Self.brokenOff, Self.timedOut].contains(summary) }

    init(_ error: any SummarizedError) {
        summary = error.summary
        rejectionReason = error.rejectionReason?.prefix(bytes: Self.reasonBytesMax)
    }
}
