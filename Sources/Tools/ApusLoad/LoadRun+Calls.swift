import ApusBase
import ApusClient
import ApusProtocol
import ApusTransport
import NIOHTTP1

extension LoadRun {
    func address(_ kind: String, _ number: Int) throws(AddressError) -> ActorAddress {
        ActorAddress(kind: try ActorKind(kind), key: try ActorKey([keyPrefix, String(number)]))
    }

    /// Performs an operation, and retries until the outcome is known or the timeout expires. Retries are
    /// deduplicated by sequence number (A13), or by idempotency key over HTTP.
    func performWithRetries(of operation: LoadOperation) async -> LoadModel.Outcome {
        do {
            switch operation {
            case .increment(let counter, let amount):
                let output = try await connection.call(
                    try address("counter", counter), "increment", Payload("\(amount)"))
                return .acknowledged(total: try output.integerValue())
            case .request(let counter, let amount):
                let response = try await connection.request(
                    try address("counter", counter), "requests", Payload("{\"delta\":\(amount)}"),
                    within: settings.timeout)
                guard let response else { return .unknown("no response within \(settings.timeout)") }
                return .acknowledged(total: try response.integerValue("count"))
            case .keyed(let counter, let amount, let number):
                return try await addKeyed(counter, amount, key: "\(keyPrefix)-\(number)")
            case .decide(let order, let isApproved):
                let body = Payload("{\"approved\":\(isApproved)}")
                try await connection.send(try address("order", order), "approval", body)
                return .acknowledged(total: 0)
            case .transfer(let transfer): return try await pay(transfer)
            case .alarm(let number, let delay):
                let input = Payload("{\"delayMillis\":\(delay),\"rings\":\(mockServices != nil)}")
                try await connection.create(
                    try address("verifyAlarm", number), input: input, ifAbsent: true)
                return .acknowledged(total: 0)
            }
        } catch let error as ClientError {
            // Treat transport errors and `sessionExpired` as unknown outcomes, because an earlier attempt may
            // have succeeded.
            guard case .actor(let refusal) = error, refusal != .sessionExpired else {
                return .unknown(error.description)
            }
            return refusal.isActorHalted ? .halted : .refused(error.description)
        } catch { return .unknown("\(error)") }
    }

    private func pay(_ transfer: LoadTransfer) async throws -> LoadModel.Outcome {
        let members = "\"transfer\":\(transfer.number),\"to\":\(transfer.to),\"amount\":\(transfer.amount)"
        let isPaid: Payload?
        switch transfer.mechanism {
        case .byMessage:
            isPaid = try await connection.call(
                try address("verifyAccount", transfer.from), "transfer", Payload("{\(members)}"))
        case .byCalls, .byCallAndMessage:
            let isSent = transfer.mechanism == .byCallAndMessage
            let response = try await connection.request(
                try address("verifyTeller", transfer.number % Self.tellerCount), "orders",
                Payload("{\(members),\"from\":\(transfer.from),\"isSent\":\(isSent)}"),
                within: settings.timeout)
            guard let response else { return .unknown("no response within \(settings.timeout)") }
            isPaid = try response.members()["isPaid"]
        }
        switch isPaid?.text {
        case "true": return .acknowledged(total: 0)
        case "false": return .overdrawn
        default:
            throw LoadFailure(description: "a transfer returned \(isPaid?.text ?? "nothing")")
        }
    }

    // MARK: Idempotency keys

    private func addKeyed(_ counter: Int, _ amount: Int, key: String) async throws -> LoadModel.Outcome {
        let path = "/actors/\(try address("counter", counter))/actions/increment"
        let deadline = ContinuousClock.now + settings.timeout
        var pause = Duration.milliseconds(20)
        var place = counter
        var last = "no response within \(settings.timeout)"
        while ContinuousClock.now < deadline {
            do throws(HTTPFailure) {
                let reply = try await httpClients[place % httpClients.count].send(
                    .POST, path, headers: [("Idempotency-Key", key)], body: Array("\(amount)".utf8),
                    timeout: min(.seconds(10), deadline - ContinuousClock.now))
                if reply.isSuccess, let total = try? Payload(reply.body).integerValue("output") {
                    return .acknowledged(total: total)
                }
                last = String(decoding: reply.body.prefix(300), as: UTF8.self)
                if let error = try? Payload(reply.body).members()["error"]?.members(),
                    ActorError(error["code"]?.string ?? "", "", group: error["group"]?.string ?? "")
                        .isActorHalted
                {
                    return .halted
                }
                // These rejections are permanent, unlike those for overload or failover.
                if [400, 404, 405, 413, 422].contains(reply.status) { return .refused(last) }
                // Status 410 means that the stored result has expired, so a retry cannot reveal the outcome.
                if reply.status == 410 { return .unknown(last) }
            } catch { last = error.description }
            place += 1
            try await Task.sleep(for: pause)
            pause = min(.milliseconds(500), pause * 2)
        }
        return .unknown(last)
    }
}

extension ActorError {
    /// Whether the actor is parked or quarantined, or its code trapped.
    fileprivate var isActorHalted: Bool {
        group == "actor" && ["parked", "quarantined", "code_trapped"].contains(code)
    }
}

// MARK: JSON

extension Payload {
    /// Returns the members of a JSON object, or throws `LoadFailure` for any other value.
    func members() throws -> [String: Payload] {
        do throws(JSONError) {
            return try JSONSlice.members(of: bytes.span).mapValues { $0.payload(in: bytes.span) }
        } catch { throw LoadFailure(description: "the node returned \(text): \(error)") }
    }

    func integerValue(_ member: String? = nil) throws -> Int {
        let value = try member.map { try members()[$0] ?? .null } ?? self
        guard let number = JSONSlice(place: 0..<value.bytes.count).integer(in: value.bytes.span) else {
            throw LoadFailure(description: "the node returned \(value.text) instead of a total")
        }
        return Int(number)
    }

    /// The text of a JSON string.
    var string: String { JSONSlice(place: 0..<bytes.count).string(in: bytes.span) ?? text }
}
