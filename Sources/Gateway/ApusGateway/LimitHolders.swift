import ApusBase
import ApusProtocol

/// Extends an actor's description with the steps that hold slots of the flow control limits that its run is
/// waiting for.
///
/// The gateway adds these details because they name other actors, which not every caller may see.
enum LimitHolders {
    typealias Reply = @Sendable (Result<ActorReply, ActorError>) -> Void

    private static let limitsMax = 8
    private static let listedHoldersMax = 5

    static func addingHolders(from service: any ActorService, to reply: @escaping Reply) -> Reply {
        { result in
            // `limits` is always the last JSON member, so checking the suffix avoids parsing most
            // descriptions.
            guard case .success(.document(let description)) = result,
                description.bytes.suffix(4).elementsEqual("\"}]}".utf8),
                var limits = description["limits"]?.elements
            else { return reply(result) }
            Task {
                for (index, limit) in limits.prefix(limitsMax).enumerated() {
                    guard let address = limit["key"]?.string.flatMap(ActorAddress.init(limit:)),
                        let whole = try? await LimitOperation.fetchDocument(
                            service, address, .describe, timeoutMillis: 1_000)
                    else { break }
                    limits[index] = whole
                }
                reply(.success(.document(describe(description, with: limits))))
            }
        }
    }

    private static func describe(_ description: Payload, with limits: [Payload]) -> Payload {
        guard let run = description["run"], let explanation = run["explanation"]?.string else {
            return description
        }
        let text = Payload(encoding: ([explanation] + limits.compactMap(summary)).joined(separator: " "))
        return description.replacing("limits", with: Payload(encoding: limits.map(\.verbatim)))
            .replacing("run", with: run.replacing("explanation", with: text))
    }

    private static func explainMissingSlots(of task: Payload, named name: String) -> String {
        let workers: [Payload] = task["workers"]?.elements ?? []
        guard !workers.isEmpty else { return "No worker is connected for task \"\(name)\"." }
        return """
            The workers of task "\(name)" are connected but offer no slots: they are starting or stopping, \
            or cancelled handlers or other tasks occupy their slots.
            """
    }

    private static func summary(of limit: Payload) -> String? {
        guard let key = limit["key"]?.string, let used = limit["used"].flatMap({ Int($0.text) })
        else { return nil }
        if let task = limit["task"], let name = task["name"]?.string, limit["override"] == nil {
            guard task["slots"]?.integer != 0 else { return explainMissingSlots(of: task, named: name) }
            let running = task["running"]?.integer ?? 0
            let slots = task["slots"]?.integer ?? 0
            return "The workers of task \"\(name)\" have \(running) of \(slots) slots in use."
        }
        var facts: [String] = []
        if let time = limit["pausedUntil"]?.string {
            facts.append("is paused until \(time) by a Retry-After")
        }
        if let slots = limit["concurrency"] {
            facts.append("has \(used) of \(slots.text) slots in use")
        }
        for bound in [limit] + (limit["otherRates"]?.elements ?? []) {
            guard let rate = bound["rate"], let spent = bound["rateUsed"], let period = bound["periodSeconds"]
            else { continue }
            facts.append("has used \(spent.text) of \(rate.text) per \(period.text) s")
        }
        guard !facts.isEmpty else { return nil }
        let holders = (limit["holders"]?.elements ?? []).prefix(listedHoldersMax).map {
            "\($0["actor"]?.string ?? "") (step \"\($0["step"]?.string ?? "")\")"
        }
        let names = holders + (used > holders.count ? ["and \(used - holders.count) more"] : [])
        return "Limit \"\(key)\" \(facts.joined(separator: " and "))"
            + (names.isEmpty ? "." : "; it is held by \(names.joined(separator: ", ")).")
    }
}

extension Payload {
    fileprivate func replacing(_ name: String, with value: Payload) -> Payload {
        guard let place = try? JSONSlice.members(of: bytes.span)[name]?.range else { return self }
        var replaced: [UInt8] = bytes
        replaced.replaceSubrange(place, with: value.bytes)
        return Payload(replaced)
    }
}
