/// The options of a call that starts a child run.
package struct ChildStart: Sendable {
    /// Identifies such a call in the history. No action has this name.
    static let requestName: String = "apus:start"
    static let omittedInput: [UInt8] = Array("null".utf8)
    /// The response of a child that the call has started, as opposed to an actor that already existed.
    package static let startedResponse: [UInt8] = Array("true".utf8)

    package let input: [UInt8]
    /// Whether compensating the call rolls the child back (W166).
    package let rollsBack: Bool

    package init(input: [UInt8], rollsBack: Bool) {
        self.input = input
        self.rollsBack = rollsBack
    }

    /// The request to record. It has the input only if an operator may have to reverse the child by hand.
    package var request: SentMessage.Request {
        SentMessage.Request(name: Self.requestName, argument: rollsBack ? input : Self.omittedInput)
    }
}

extension HistoryOperation {
    /// The address of the child run that this call starts. Starts that release 0.8 or earlier recorded are
    /// not recognized.
    package var startedChild: String? {
        guard case .call(let sent, _, _) = self, sent.request?.name == ChildStart.requestName else {
            return nil
        }
        return sent.target
    }

    package var startsChild: Bool { startedChild != nil }
}

extension SentMessage.Request {
    /// Identifies an `awaitRun` in the history of a saga, from format version 10.
    package static let awaitRun: Self = Self(name: "apus:await-run", argument: ChildStart.omittedInput)

    /// The argument, unless it is omitted or is the binary request of a parent run.
    var json: [UInt8]? {
        let isOmitted: Bool = name == ChildStart.requestName && argument == ChildStart.omittedInput
        return isOmitted || self == .awaitRun || name == ChildCall.action ? nil : argument
    }
}
