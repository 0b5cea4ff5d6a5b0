import ApusBase
import ApusProtocol
import Testing

@Suite struct SteeringCommandTests {
    @Test("Each factory creates its own operation, which survives the wire")
    func factoriesRoundTrip() throws {
        let commands: [String: Steering] = [
            "fail-step": .failStep("charge"), "complete-step": .completeStep(json: Payload("1")),
            "skip-message": .skipMessage(7, queue: "jobs"),
            "redeliver-corrected": .redeliver(queue: "jobs:failed", message: 7, json: Payload("1")),
            "pause-schedule": .pauseSchedule(name: "daily"), "run-schedule": .runSchedule(name: "daily"),
            "resume-schedule": .resumeSchedule(name: "daily"),
            "run-missed-time": Steering(.init(.runMissedTime("daily", Timestamp(rawValue: 60_000_000)))),
        ]
        for (name, steering) in commands {
            #expect(steering.name == name)
            #expect(Steering(steering.command) == steering)
            #expect(try Steering(name: name, document: steering.document) == steering)
        }
    }

    @Test("Every acceptance survives the wire, and a cancellation without `rollback` has made no choice")
    func acceptancesRoundTrip() throws {
        let commands: [Steering] = [
            Steering(.restart()).with(options: .discardMessages, repeating: ["charge"]),
            Steering(.rewind(to: "read"), options: [.rollback, .redeliverMessages]),
            Steering(.redeliver(queue: "jobs:failed")).with(options: [], repeating: ["*"]),
            Steering(.cancel(rollback: false)), Steering(performing: .cancel(rollback: nil)),
        ]
        for steering in commands {
            #expect(try Steering(name: steering.name, document: steering.document) == steering)
            #expect(try steering.definition.ignoredNames(body: steering.document) == [])
        }
        let deletion = ActorRequest.Operation.delete(CommandCondition(options: [.noRollback, .abandon]))
        let parsed = try ActorRequest.Operation(calling: deletion.definition.action, input: deletion.input)
        #expect(parsed.input == deletion.input && parsed.input["rollback"]?.boolean == false)
    }

    @Test("A queue's name cannot turn a command into another")
    func reservedQueuesAreOrdinaryOnTheWire() throws {
        for queue in ["apus:rollbacks", "apus:undelivered"] {
            #expect(Steering(.cancelMessage(1, queue: queue)).name == "cancel-message")
            #expect(Steering(.redeliver(queue: queue)).name == "redeliver")
            let document: Payload = Payload(#"{"queue":"\#(queue)"}"#)
            for name in ["purge-queue", "redeliver"] {
                #expect(try Steering(name: name, document: document)?.name == name)
            }
        }
    }

    @Test("A purge is a separate operation, which no message ID or selector can request or restrict")
    func purgeIsSeparate() throws {
        let purge: Steering = Steering(.purge(queue: "jobs"))
        #expect(purge.name == "purge-queue" && !purge.isIdempotent)
        #expect(try Steering(name: "purge-queue", document: purge.document) == purge)
        let oneMessage: Payload = Payload(#"{"queue":"jobs","message":18446744073709551615}"#)
        for name in ["purge-queue", "cancel-message"] {
            #expect(throws: ActorError.self) { try Steering(name: name, document: oneMessage) }
        }
        #expect(Steering(.cancelMessage(.max, queue: "jobs")).name == "cancel-message")
    }

    @Test("The commands for undelivered messages are separate operations")
    func undeliveredCommandsAreSeparate() throws {
        let commands: [String: Steering.Command] = [
            "resend-undelivered": .resendUndelivered, "discard-undelivered": .discardUndelivered,
        ]
        for (name, command) in commands {
            let steering: Steering = Steering(command)
            #expect(steering.name == name)
            #expect(steering.usualStatuses.isEmpty)
            #expect(!steering.isIdempotent)
            #expect(try Steering(name: name, document: steering.document) == steering)
        }
    }
}
