import Apus
import ApusBase
import ApusProtocol
import Logging

/// Warns about members of accepted inputs that the code ignores and that may be misspelled.
///
/// The check decodes the input again, so it covers one input of each action or queue in each period.
struct InputSampler {
    private struct Receiver: Hashable {
        let kind: String
        let name: String
        let isQueue: Bool
    }

    private static let period: Duration = .seconds(60)
    private static let inputBytesMax: Int = 16 << 10

    private var nextSampleTimes: [Receiver: Timestamp] = [:]

    /// Schedules the check of an operation whose input the actor has decoded, if a sample is due.
    mutating func sample(_ operation: ActorRequest.Operation, _ host: any TurnHost) {
        switch operation {
        case .action(let name, let input): sample(input, for: name, isQueue: false, host)
        case .send(let queue, let body, _), .request(let queue, let body, _, _):
            sample(body, for: queue, isQueue: true, host)
        default: break
        }
    }

    private mutating func sample(_ input: Payload, for name: String, isQueue: Bool, _ host: any TurnHost) {
        guard input.bytes.first == UInt8(ascii: "{"), input.bytes.count <= Self.inputBytesMax else { return }
        let receiver = Receiver(kind: host.address.kind.name, name: name, isQueue: isQueue)
        if let next = nextSampleTimes[receiver], host.now < next { return }
        nextSampleTimes[receiver] = host.now + Self.period
        host.scheduleNextRound { Self.check(input, for: receiver, host) }
    }

    private static func check(_ input: Payload, for receiver: Receiver, _ host: any TurnHost) {
        let type: (any Codable.Type)? =
            receiver.isQueue
            ? host.kind.queues[receiver.name]?.bodyType as? any Codable.Type
            : host.kind.inputType(of: receiver.name)
        guard host.isActive, let type else { return }
        let members = host.runUserCode(.value) { PayloadCoding.suspectMembers(in: input.bytes, of: type) }
        guard !members.isEmpty else { return }
        let subject = "\(receiver.isQueue ? "queue" : "action") \"\(receiver.name)\""
        let isNew = host.kind.stateCoding.markReported(path: subject)
        guard isNew else { return }
        let names = members.prefix(5).map { String($0.prefix(100)) }
        host.logger.warning(
            "\(subject) of \(host.address) ignored the members \(names); check their spelling")
    }
}
