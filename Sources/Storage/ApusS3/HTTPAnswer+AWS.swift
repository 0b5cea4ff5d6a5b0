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
        switch status {
        case 408, 429, 500, 502, 503, 504: return true
        case 400: return codes.contains(awsCode)
        case 409: return ["OperationAborted", "ConditionalRequestConflict"].contains(awsCode)
        default: return false
        }
    }

    /// The status, followed by the error's code and message.
    var awsSummary: String {
        let cause = [awsCode, S3Listing.text(of: "Message", in: body.prefix(4_096))].compactMap { $0 }
        return "status \(status)" + (cause.isEmpty ? "" : " (\(cause.joined(separator: ": ")))")
    }
}
#endif
