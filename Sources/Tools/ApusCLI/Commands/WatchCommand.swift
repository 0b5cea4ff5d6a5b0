import ApusBase
import ApusClient
import ApusProtocol
import ArgumentParser

extension RunsCommand {
    struct Watch: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Follow a run until it ends.",
            discussion: """
                On a terminal, the display is redrawn in place. Otherwise, each change is printed on \
                its own line, as a complete JSON document if you pass --json. The command reconnects \
                if the node becomes unreachable. It exits with status 1 if the run fails or is \
                cancelled.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        @Option(
            help: ArgumentHelp(
                "The polling interval for nodes that do not stream changes, in seconds or with a unit.",
                valueName: "duration"), transform: Quantity.secondsOrDuration)
        var every: Double = 0.5

        func validate() throws {
            guard 0.05...3_600 ~= every else {
                throw ValidationError("--every must be between 0.05 and 3600 seconds")
            }
        }

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            var display = display
            var last: RunSnapshot?
            // Fail immediately if the node is unreachable or the actor does not exist.
            _ = try await node.fetchActor(address)
            do {
                last = try await observe(node, address, &display)
            } catch let error as ActorError where error.group == "event" {
                last = try await poll(node, address, &display)
            }
            if last?.text.actor.run?.hasFailed ?? false { throw ExitCode(1) }
        }

        private var display: any RunDisplay {
            if common.json { return JSONDisplay() }
            return Style.isTerminal ? TerminalDisplay() : LineDisplay()
        }

        /// Subscribes to the actor's change events and updates the display until the run ends.
        /// - Throws: An `ActorError` in the `event` group if the node is too old to stream changes.
        private func observe(
            _ node: NodeConnection, _ address: ActorAddress, _ display: inout any RunDisplay
        ) async throws -> RunSnapshot? {
            let observation = try RunObservation(node, address)
            defer { observation.cancel() }
            var actor = ActorMirror()
            var snapshot: RunSnapshot?
            var isUnreachable = false
            for try await updates in observation.updates {
                switch updates {
                case .event(let event):
                    isUnreachable = false
                    do {
                        try actor.applyChange(event)
                    } catch {
                        throw OperatorFailure.foreign(node.location, "cannot decode an event (\(error))")
                    }
                    guard !actor.isPartial else { continue }
                    guard let document = actor.document else {
                        throw OperatorFailure.refused(.notFound(address))
                    }
                    snapshot = try RunSnapshot(node, address, document, actor.history)
                case .connectionLost:
                    if !isUnreachable {
                        display.showNotice("the node at \(node.location) is not responding; waiting")
                    }
                    isUnreachable = true
                case .tick: break
                }
                guard let snapshot, !isUnreachable else { continue }
                display.show(snapshot)
                guard let run = snapshot.text.actor.run, !run.hasEnded else { return snapshot }
            }
            throw OperatorFailure.ended("the node closed the connection before the run ended")
        }

        /// Polls the run and updates the display until the run ends. This is the fallback for nodes that
        /// cannot stream changes.
        private func poll(
            _ node: NodeConnection, _ address: ActorAddress, _ display: inout any RunDisplay
        ) async throws -> RunSnapshot? {
            var snapshot = try await RunSnapshot(node, address)
            var isUnreachable = false
            while true {
                if !isUnreachable { display.show(snapshot) }
                guard let run = snapshot.text.actor.run, !run.hasEnded else { return snapshot }
                try await Task.sleep(for: .seconds(every))
                do throws(OperatorFailure) {
                    snapshot = try await RunSnapshot(node, address)
                    isUnreachable = false
                } catch {
                    guard case .unreachable = error else { throw error }
                    if !isUnreachable {
                        display.showNotice("the node at \(node.location) is not responding; retrying")
                    }
                    isUnreachable = true
                }
            }
        }
    }
}

/// Streams the changes of one actor, and reconnects when the connection is lost.
private struct RunObservation {
    enum Update {
        /// The payload of `ClientWire.changesEvent`.
        case event(Payload)
        case connectionLost
        /// Sent every second, so that the display refreshes its relative times.
        case tick
    }

    let updates: AsyncThrowingStream<Update, any Error>
    private let tasks: [Task<Void, Never>]

    init(_ node: NodeConnection, _ address: ActorAddress) throws {
        var configuration = ClientConfiguration()
        configuration.caFile = node.caFile
        configuration.accessToken = node.token
        let connection = try ApusConnection(nodes: [node.location.description], configuration: configuration)
        let (updates, continuation) = AsyncThrowingStream<Update, any Error>.makeStream()
        self.updates = updates
        let events = Task {
            do {
                for try await event in connection.events(address, ClientWire.changesEvent) {
                    continuation.yield(.event(event.payload))
                }
                continuation.finish()
            } catch ClientError.actor(let error) { continuation.finish(throwing: error) } catch {
                continuation.finish(throwing: error)
            }
            await connection.close()
        }
        let statuses = Task {
            for await status in connection.statuses where status == .disconnected {
                continuation.yield(.connectionLost)
            }
        }
        let seconds = Task {
            while (try? await Task.sleep(for: .seconds(1))) != nil { continuation.yield(.tick) }
        }
        tasks = [events, statuses, seconds]
    }

    func cancel() { for task in tasks { task.cancel() } }
}
