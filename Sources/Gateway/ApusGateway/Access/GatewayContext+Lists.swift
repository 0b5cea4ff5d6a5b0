import ApusProtocol

/// Applies a management command to the actors that a filter selects.
extension GatewayContext {
    /// Returns one page of the actors to which a bulk command applies. If an authenticated caller is denied
    /// access, records the attempt in the audit log.
    func page(
        _ search: ActorSearch, for steering: Steering, authenticatedBy credentials: ClientAuth,
        from address: String
    ) async throws(ActorError) -> ActorPage {
        do throws(ActorError) {
            return try await SearchAccess(self, credentials, needing: .operate).page(search)
        } catch  where error.group == "access" {
            let kinds =
                search.filter.kinds.isEmpty ? "*" : search.filter.kinds.sorted().joined(separator: ",")
            var entry = AuditTrail.Entry(
                caller: try access.authenticate(credentials).name ?? "", clientAddress: address,
                command: steering.name,
                actor: "\(kinds)/*")
            entry.error = error
            configuration.audit?.add(entry)
            throw error
        }
    }

    /// Sends a command to each actor of a page in turn. Each request is authorized and audited separately,
    /// and each actor uses `identity` to detect duplicates.
    /// - Returns: The page as JSON, with the result for each actor.
    func applyCommand(
        _ steering: Steering, toAllOf page: ActorPage, matching filter: ActorFilter,
        as identity: RequestIdentity?,
        authenticatedBy credentials: ClientAuth,
        from address: String
    ) async -> Payload {
        var results = page
        for (index, (actor, description)) in page.actors.enumerated() {
            let limited = steering.limited(to: filter, run: description["run"]?["id"]?.string)
            let request = ActorRequest(target: actor, operation: .steer(limited), identity: identity)
            let reply: Result<ActorReply, ActorError> = await withUnsafeContinuation { continuation in
                do throws(ActorError) {
                    _ = try submit(
                        request, authenticatedBy: credentials, from: address, verdict: .notEvaluated
                    ) {
                        continuation.resume(returning: $0)
                    }
                } catch { continuation.resume(returning: .failure(error)) }
            }
            results.actors[index].description = .object(actor.members + Self.members(of: reply))
        }
        return results.document
    }

    private static func members(of reply: Result<ActorReply, ActorError>) -> JSONMembers {
        do throws(ActorError) {
            guard case .output(let output) = try reply.get(), SteeringOutcome(output) != nil else {
                throw .badRequest("this request ID was already used for a different request")
            }
            return output.members(["changed", "detail", "skipped", "plan"])
        } catch { return Payload(GatewayResponse(error).body).members(["error"]) }
    }
}
