import ApusBase
import ApusGateway
import ApusServer
import Logging

@_exported import struct ApusServer.JWTIssuer

#if JWT
import ApusHTTP
#endif

extension AccessPolicy {
    /// Accepts the tokens of these issuers in addition to stored tokens.
    mutating func accept(_ issuers: [JWTIssuer], logger: Logger) async throws(SetupError) {
        guard !issuers.isEmpty else { return }
        guard requiresTokens else {
            throw SetupError("JWTs need authentication to be enabled; add --operator-token-file FILE")
        }
        jwtVerifier = try await TrustedIssuers(issuers, logger: logger, download: Self.download)
    }

    private static func download(_ url: String) async throws -> [UInt8] {
        #if JWT
        var call = HTTPCall("GET", url)
        call.timeout = .seconds(5)
        call.answerBytesMax = 256 << 10
        // Following redirects is safe, because the client never follows one from HTTPS to HTTP.
        call.followsRedirects = true
        let answer = try await HTTP.send(call)
        guard answer.status == 200 else { throw SetupError("the response has status \(answer.status)") }
        return answer.body
        #else
        throw SetupError("the JWT trait is disabled")
        #endif
    }
}
