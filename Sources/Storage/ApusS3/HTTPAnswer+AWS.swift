#if TLS
import ApusHTTP

/// The error responses of S3 and STS.
extension HTTPAnswer {
    var awsCode: String? { S3Listing.text(of: "Code", in: body.prefix(4_096)) }

    var isTemporaryAWSError: Bool {
        // Retry InvalidIdentityToken too, because STS returns it when it cannot fetch the identity provider's
        // keys.
        let codes: [String?] = [
            "RequestTimeout", "Throttling", "IDPCommunicationError", "InvalidIdentityToken",
        ]
        return [408, 429, 500, 502, 503, 504].contains(status) || status == 400 && codes.contains(awsCode)
            || status == 409 && ["OperationAborted", "ConditionalRequestConflict"].contains(awsCode)
    }

    /// The status, followed by the error's code and message.
    var awsSummary: String {
        let cause = [awsCode, S3Listing.text(of: "Message", in: body.prefix(4_096))].compactMap { $0 }
        return "status \(status)" + (cause.isEmpty ? "" : " (\(cause.joined(separator: ": ")))")
    }
}
#endif
