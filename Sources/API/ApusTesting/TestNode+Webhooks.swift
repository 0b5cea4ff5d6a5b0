import Apus
import ApusGateway
import ApusProtocol
import Foundation
import Synchronization

extension TestNode {
    /// Sends a request to a webhook, signed with the webhook's first secret.
    ///
    /// ```swift
    /// try await node.sendWebhook("stripe", of: \.customer, body: #"{"id": "evt_1"}"#)
    /// ```
    /// - Parameters:
    ///   - name: The webhook's name.
    ///   - kind: The kind that declares it.
    ///   - body: The request body.
    ///   - headers: Further headers. A signature header replaces the generated one.
    /// - Throws: The `ActorError` that the provider would receive.
    public func sendWebhook<Definition: DurableActor>(
        _ name: String, of kind: KeyPath<R, Definition>, body: String, headers: [String: String] = [:]
    ) async throws {
        try await sendWebhook(name, of: kind, bytes: Array(body.utf8), headers: headers)
    }

    /// Sends a signed request with a binary body, such as a form with attachments, to a webhook.
    public func sendWebhook<Definition: DurableActor>(
        _ name: String, of kind: KeyPath<R, Definition>, bytes: [UInt8], headers: [String: String] = [:]
    ) async throws {
        let kind = try RegistryTable<R>.shared.name(of: kind)
        let routes = restartableHost.webhooks.withLock { $0 }
        guard let route = routes.first(where: { $0.kind.name == kind && $0.name == name }) else {
            throw ActorError(.routeNotFound, "kind \(kind) declares no webhook \"\(name)\"")
        }
        let signature = route.scheme?.headers(
            signing: bytes, now: UInt64(Date().timeIntervalSince1970))
        let request = RawRequest(
            method: "POST", target: route.path,
            headers: headers.map { RawHeader($0, $1) } + (signature ?? []),
            body: bytes)
        _ = try await route.deliver(request, submit: restartableHost.submit)
    }
}
