import ApusActorCore
import ApusBase
import ApusProtocol

/// Ends the sender's earlier wait for the target's run. It has no response.
///
/// It is encoded as another wait whose input is the negative number of the call. A node of release 0.6
/// stores that wait behind the first one, so the withdrawal takes effect when the node is upgraded.
struct WaitWithdrawal {
    /// The number of the call in the stream between the two partitions.
    let call: UInt64

    var content: ActorMessage.Content {
        .call(action: OperationDefinition.awaitRun.action, input: Array("-\(call)".utf8))
    }
}

extension WaitWithdrawal {
    init?(_ message: ActorMessage) {
        guard case .call(OperationDefinition.awaitRun.action, let input) = message.content,
            input.first == UInt8(ascii: "-"),
            let call = UInt64(String(decoding: input.dropFirst(), as: UTF8.self))
        else { return nil }
        self.call = call
    }
}
