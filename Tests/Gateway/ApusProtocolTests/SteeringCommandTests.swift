import ApusProtocol
import Testing

@Suite struct SteeringCommandTests {
    /// A user's exhaustive switch, which must keep compiling. Do not add cases to it.
    private static func affectsMessages(_ command: Steering.Command) -> Bool {
        switch command {
        case .cancelMessage, .redeliver: true
        case .recover, .park, .release, .pause, .resume, .cancel, .rewind, .restart: false
        case .unschedule, .keep, .unkeep, .retryNow, .readImage, .restore: false
        }
    }

    @Test("The commands for undelivered messages are separate operations, but not new cases")
    func undeliveredCommandsAddNoCases() throws {
        let commands: [String: Steering.Command] = [
            "resend-undelivered": .resendUndelivered, "discard-undelivered": .discardUndelivered,
        ]
        for (name, command) in commands {
            let steering: Steering = Steering(command)
            #expect(Self.affectsMessages(command))
            #expect(steering.name == name)
            #expect(steering.usualStatuses.isEmpty)
            #expect(!steering.isIdempotent)
            #expect(try Steering(name: name, document: steering.document) == steering)
        }
    }
}
