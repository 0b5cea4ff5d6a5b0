import ApusGateway
import ArgumentParser
import Foundation

/// The flags for authentication, allowed hosts and rate limits.
struct AccessOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Require a token for every request. The token in this file has full access; create other \
            tokens with `apus tokens`. Environment: APUS_OPERATOR_TOKEN_FILE, or APUS_OPERATOR_TOKEN for \
            the token itself.
            """, valueName: "file"))
    var operatorTokenFile: String?

    @Flag(
        help: """
            Accept operator commands from other machines without a token. Use only on a private \
            network. Environment: APUS_OPEN=1.
            """)
    var open = false

    @Option(
        help: ArgumentHelp(
            """
            Without authentication, also accept requests for this domain name, such as apus.example.com or \
            *.example.com. Repeat for several names. Environment: APUS_ALLOW_HOST (space-separated).
            """, valueName: "name"))
    var allowHost: [String] = ServeCommand.list("APUS_ALLOW_HOST")

    @Option(
        help: ArgumentHelp(
            """
            Maximum requests per second from each caller, identified by token or IP address. \
            Authenticated operators are exempt. Environment: APUS_RATE_LIMIT.
            """, valueName: "requests"))
    var rateLimit: Int?

    @Option(
        help: ArgumentHelp(
            "Maximum requests per second to each actor. Environment: APUS_ACTOR_RATE_LIMIT.",
            valueName: "requests"))
    var actorRateLimit: Int?

    private static func number(_ flag: Int?, _ name: String) throws -> Int? {
        guard let number = try ServeCommand.number(flag, name) else { return nil }
        guard number > 0 else { throw ValidationError("a rate limit must be at least 1 request per second") }
        return number
    }

    private var tokenPath: String? {
        operatorTokenFile ?? ServeCommand.environment("APUS_OPERATOR_TOKEN_FILE")
    }
    private var environmentToken: String? {
        tokenPath == nil ? ServeCommand.environment("APUS_OPERATOR_TOKEN") : nil
    }
    private var isOpen: Bool { open || ServeCommand.environment("APUS_OPEN") == "1" }

    func validate() throws {
        if let text = ServeCommand.environment("APUS_OPEN"), !["0", "1"].contains(text) {
            throw ValidationError("APUS_OPEN is \"\(text)\"; expected 1 or 0")
        }
        _ = try Self.number(rateLimit, "APUS_RATE_LIMIT")
        _ = try Self.number(actorRateLimit, "APUS_ACTOR_RATE_LIMIT")
        // Reject an empty variable. It probably indicates a missing secret, and must not silently disable
        // authentication.
        for name in ["APUS_OPERATOR_TOKEN", "APUS_OPERATOR_TOKEN_FILE"]
        where operatorTokenFile == nil && getenv(name).map({ $0.pointee == 0 }) ?? false {
            throw ValidationError("\(name) is set but empty")
        }
        if isOpen, tokenPath != nil || environmentToken != nil {
            throw ValidationError("--open cannot be combined with --operator-token-file")
        }
    }

    var policy: AccessPolicy {
        get throws {
            var policy = AccessPolicy()
            policy.trustsRemoteClients = isOpen
            for name in allowHost.flatMap({ $0.split(separator: ",") }) { policy.hosts.allow(String(name)) }
            policy.callerRate = try Self.number(rateLimit, "APUS_RATE_LIMIT")
            policy.actorRate = try Self.number(actorRateLimit, "APUS_ACTOR_RATE_LIMIT")
            guard let place = tokenPath ?? environmentToken.map({ _ in "APUS_OPERATOR_TOKEN" }) else {
                return policy
            }
            let stored: Data? = tokenPath.flatMap { FileManager.default.contents(atPath: $0) }
            guard let text = environmentToken ?? stored.map({ String(decoding: $0, as: UTF8.self) }) else {
                throw ValidationError("cannot read the operator token from \(place)")
            }
            let token =
                text
                .trimmingCharacters(in: .whitespacesAndNewlines.union(CharacterSet(charactersIn: "\u{FEFF}")))
            do {
                try policy.require(operatorToken: token)
            } catch {
                throw ValidationError("\(place): \(error)")
            }
            return policy
        }
    }

    /// Returns a startup warning if other machines can reach the node without authentication.
    func warning(listeningOn host: String) -> String? {
        let isLocal = host == "localhost" || host == "::1" || host.hasPrefix("127.")
        guard !isLocal, !isOpen, tokenPath == nil, environmentToken == nil else { return nil }
        return """
            authentication is disabled: anyone who can reach \(host) can call this node's actors. \
            Operator commands (/cluster, `apus runs cancel` and others) are accepted only from this \
            machine. Require tokens with --operator-token-file FILE, or pass --open on a private \
            network
            """
    }
}
