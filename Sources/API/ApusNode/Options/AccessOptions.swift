import ApusGateway
import ApusProtocol
import ApusServer
import ArgumentParser

/// The settings for authentication, allowed hosts and rate limits.
struct AccessOptions: SettingGroup {
    static let settings: [Setting] = [
        // An empty variable probably indicates a missing secret, and must not disable authentication.
        Setting(
            "--operator-token-file", .secretFile.repeated,
            variables: [
                .value("APUS_OPERATOR_TOKEN_FILE"), .list("APUS_OPERATOR_TOKEN_FILES"),
                .secret("APUS_OPERATOR_TOKEN"), .secret("APUS_SECOND_OPERATOR_TOKEN"),
            ],
            rejectsEmptyVariables: true,
            help: """
                Require a token for every request. The token in this file has full access; create other \
                tokens with `apus tokens`. Repeat to rotate the token.
                """
        ) { $0.access.operatorTokens.append($1) },
        Setting(
            "--anonymous", .toggle, variables: [.value("APUS_ANONYMOUS")],
            rules: [.excludes("--operator-token-file", advice: "remove one of them")],
            help: """
                Let other machines call and read all actors without a token. Operator commands are accepted \
                only from this machine.
                """
        ) { options, _ in options.node.gateway.access.acceptsAnonymousClients = true },
        Setting(
            "--open", .toggle, variables: [.value("APUS_OPEN")],
            rules: [.excludes("--operator-token-file", advice: "remove one of them")],
            help: """
                Accept all requests from other machines without a token, including operator commands. Use \
                only on a private network.
                """
        ) { options, _ in options.node.gateway.access.trustsRemoteClients = true },
        Setting(
            "--allow-host", .text("name").repeated, variables: [.list("APUS_ALLOW_HOST")],
            help: """
                Without authentication, also accept requests for this domain name, such as apus.example.com \
                or *.example.com. Repeat for several names.
                """
        ) { options, names in
            for name in names.split(separator: ",") { options.node.gateway.access.hosts.allow(String(name)) }
        },
        Setting(
            "--rate-limit", .number("requests", atLeast: 1), variables: [.value("APUS_RATE_LIMIT")],
            help: """
                Maximum requests per second from each caller, identified by token or IP address. \
                Authenticated operators are exempt.
                """
        ) { $0.node.gateway.access.callerRate = $1 },
        Setting(
            "--actor-rate-limit", .number("requests", atLeast: 1),
            variables: [.value("APUS_ACTOR_RATE_LIMIT")],
            help: "Maximum requests per second to each actor."
        ) { $0.node.gateway.access.actorRate = $1 },
    ]

    private var operatorTokens: [SecretSource] = []

    /// Reads the operator tokens, and enables authentication if there are any.
    func apply(to policy: inout AccessPolicy) throws {
        for source in operatorTokens {
            let token: String = SecretText.trimmed(try source.read(as: "operator token"))
            do {
                try policy.require(operatorToken: token)
            } catch {
                throw ValidationError("\(source.location): \(error)")
            }
        }
    }
}
