import Apus

/// The sample actor for the tests of the actor parts.
struct Workshop: DurableActor {
    struct State: DurableState { var count = 0 }

    struct Queues: Declarations {
        let jobs = Queue<Int>(capacity: 2, deadLetter: "failed")
        let failed = Queue<Int>(retention: .days(1))
        let quotes = CompletableQueue<Int, Int>(retention: .seconds(60))
    }

    struct Events: Declarations {
        let finished = Event<Int>(retained: 2)
        let progressed = Event<Int>()
    }

    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            guard amount >= 0 else { throw ActorError("negative", "the amount is negative") }
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
        let slow = AsyncAction<Int, Int> { _, input in input }
        let announce = Action<Int, NoOutput> { turn, number in
            turn.broadcast(\.finished, number)
            turn.broadcast(\.progressed, number)
        }
        let queueTwice = Action<NoInput, NoOutput> { turn in
            for job in 1...2 { turn.send(job, to: \.jobs, deduplicationKey: "same") }
        }
        let plan = Action<Int, NoOutput> { turn, amount in
            turn.schedule(every: .seconds(60), named: "add") { $0.add(amount) }
        }
        let planOnce = Action<NoInput, NoOutput> { turn in turn.schedule(after: .seconds(60)) { $0.add(1) } }
        let planSlow = Action<NoInput, NoOutput> { turn in
            turn.schedule(after: .seconds(60), named: "slow") { $0.slow(1) }
        }
        /// Changes the state, the database, a queue, an event, a schedule and the outbox in one turn.
        let everything = Action<NoInput, NoOutput> { turn in
            turn.state.count += 1
            try turn.db.execute("INSERT INTO tools VALUES ('saw')")
            turn.send(1, to: \.jobs)
            turn.broadcast(\.finished, 1)
            turn.schedule(after: .seconds(60)) { $0.add(1) }
            turn.send(1, to: \.jobs, of: \Workshops.workshop, "b")
        }
        let tools = Query<Int> { try $0.db.query(Int.self, "SELECT count(*) FROM tools")[0] }
    }

    var migrations: [SQL] = ["CREATE TABLE tools (name TEXT)"]
    var options: ActorOptions { ActorOptions(actionTimeout: .seconds(30)) }
}

struct Workshops: Registry { var workshop = Workshop() }
