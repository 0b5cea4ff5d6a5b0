/// An event at a fixed virtual time. Scripts reproduce specific scenarios, with or without random faults.
package struct ScriptedEvent: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Drops all packets from one set of machines to another.
        case cut(from: [Int], to: [Int])
        /// Heals all cuts and resets the affected connections.
        case healNetwork
        /// Stops the processes as in a power failure. Disks keep their synced data.
        case stop([Int])
        /// Suspends the process until the fault phase ends. Its peer and client connections stay open.
        case pause(Int)
        /// Suspends the process for the given time.
        case suspend(Int, micros: UInt64)
        /// Multiplies the machine's sync latency, which is normally 0.7 ms on average.
        case slowDisk(Int, factor: UInt64)
        /// Leaves no room for replicas to catch up, or frees the disks again.
        case fillDisks([Int], isFull: Bool)
        /// Adds a constant delay to each sync of the machines.
        case delaySyncs([Int], micros: UInt64)
        /// Starts the processes simultaneously.
        case start([Int])
        /// Trims the applied records from the journals.
        case trim([Int])
        /// Requests a cluster bootstrap on these machines simultaneously, once for each time a machine is
        /// listed.
        case initialize([Int])
        /// The given machine joins a cluster through the member machine `at`.
        case join(Int, at: Int)
        /// Stops the process and erases its disk.
        case clear(Int)
        /// Joins the next unused machine, and then drains and removes this one. Needs a life-cycle plan.
        case replace(Int)
        /// Stops the machines, and gives each the address of the next one. Needs a life-cycle plan.
        case exchangeAddresses([Int])
    }

    package var atMicros: UInt64
    package var kind: Kind

    package init(_ kind: Kind, atMicros: UInt64) {
        self.kind = kind
        self.atMicros = atMicros
    }
}

extension FaultRates {
    /// No random faults.
    package static let none = FaultRates(every: 0)

    private init(every micros: UInt64) {
        self.init()
        (crash, wipe, image, rollback, pause, cut, reset) = (
            micros, micros, micros, micros, micros, micros, micros
        )
        (slowDisk, falseAlarm, election, trim, setBack) = (micros, micros, micros, micros, micros)
        (leave, drain) = (micros, micros)
    }
}

extension Simulation {
    func inject(_ kind: ScriptedEvent.Kind) throws {
        addTrace("script: \(kind)")
        switch kind {
        case .cut(let from, let to):
            for one in from {
                for other in to where other != one { network.cut(one, other) }
            }
        case .healNetwork: healNetwork()
        case .stop(let indices): for index in indices { stop(index, "it is stopped") }
        case .pause(let index): machines[index].process?.pausedUntil = settings.faultyMicros
        case .suspend(let index, let micros): machines[index].process?.pausedUntil = now + micros
        case .slowDisk(let index, let factor): machines[index].latencyFactor = factor
        case .fillDisks(let indices, let isFull):
            for index in indices { machines[index].freeSpace = isFull ? .exhausted : .ample }
        case .delaySyncs(let indices, let micros):
            for index in indices { machines[index].syncDelayMicros = micros }
        case .start(let indices):
            for index in indices where machines[index].process == nil { try start(index) }
        case .trim(let indices): for index in indices { trim(index) }
        case .initialize(let indices): for index in indices { try initialize(index) }
        case .join(let index, let member): try join(index, at: member)
        case .clear(let index): eraseMachine(index)
        case .replace(let index): lifeCycleOperator?.replace(index)
        case .exchangeAddresses(let indices): exchangeAddresses(indices)
        }
    }
}
