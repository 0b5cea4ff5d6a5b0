import ClientProtocol
import Identifiers
import TimeAndChance
import TimerCore
import WorkflowCore

extension ActorHost {
    public func figures() async -> [NodeFigure] {
        let now = shards[0].clock.reading().wall
        return await counts() + delays() + census.figures(of: servedPartitions(), in: store, at: now)
    }

    private func delays() async -> [NodeFigure] {
        var all = Shard.Delays()
        for shard in shards {
            let own = await shard.executor.run { shard.delays }
            all.timerMicros = max(all.timerMicros, own.timerMicros)
            all.commitMicros = max(all.commitMicros, own.commitMicros)
            all.records += own.records
        }
        return [
            NodeFigure(
                "apus_timer_lateness_seconds", .gauge, "Time by which the earliest due timer is overdue.",
                Double(all.timerMicros) / 1e6),
            NodeFigure(
                "apus_commit_lag_seconds", .gauge,
                "Longest time that a partition has been waiting for its next commit.",
                Double(all.commitMicros) / 1e6),
            NodeFigure(
                "apus_uncommitted_records", .gauge, "Records not yet on disk on every in-sync replica.",
                Double(all.records)),
        ]
    }

    private func counts() async -> [NodeFigure] {
        var total = HostCounters()
        var (live, timers, stalled, unreadable) = ([String: Int](), 0, 0, 0)
        for shard in shards {
            let own = await shard.executor.run {
                var kinds: [String: Int] = [:]
                for address in shard.live.keys { kinds[address.kind.name, default: 0] += 1 }
                return (
                    shard.counters, kinds, shard.timers.count, shard.parkedRuns.count, shard.unreadable.count
                )
            }
            total.add(own.0)
            live.merge(own.1, uniquingKeysWith: +)
            timers += own.2
            stalled += own.3
            unreadable += own.4
        }
        var figures = kinds.map { kind in
            NodeFigure(
                "apus_actors_in_memory", .gauge, "Actors in memory, by kind.", Double(live[kind] ?? 0),
                labels: ["kind": kind])
        }
        let gauges: [(String, String, Int)] = [
            ("timers_pending", "Actors with a pending wake-up timer.", timers),
            ("runs_stalled", "Runs that have stalled or been quarantined since the node started.", stalled),
            ("actors_unreadable", "Actors whose stored state this program cannot decode.", unreadable),
            (
                "backlog_bytes", "Bytes of durable records not yet applied to the state store.",
                store.backlogBytes
            ),
        ]
        figures += gauges.map { NodeFigure("apus_\($0.0)", .gauge, $0.1, Double($0.2)) }
        let completed = total.runsEnded - total.runsFailed - total.runsCancelled
        let ends = [
            ("completed", completed), ("failed", total.runsFailed), ("cancelled", total.runsCancelled),
        ]
        figures += ends.map { status, count in
            NodeFigure(
                "apus_runs_ended_total", .counter, "Finished runs, by outcome.", Double(count),
                labels: ["status": status])
        }
        let counters: [(String, String, UInt64)] = [
            ("records", "Log records written for turns, steps and waits.", total.records),
            ("requests", "Requests to actors, from clients and other nodes.", total.requests),
            ("step_attempts", "Step attempts started.", total.steps),
            ("step_failures", "Step attempts that failed.", total.stepFailures),
            (
                "actors_quarantined",
                "Actors quarantined because their code repeatedly trapped or blocked a thread.",
                total.quarantines
            ),
            ("actors_created", "Actors created.", total.creations),
            ("actor_wakes", "Actors loaded into memory.", total.wakes),
            ("actor_hibernations", "Actors unloaded from memory.", total.hibernations),
            ("schedule_firings", "Scheduled actions started.", total.firings),
            (
                "replies_repeated", "Duplicate requests that received the stored response.",
                total.repliesRepeated
            ),
            ("messages_sent", "Messages sent to other actors.", total.messagesSent),
            ("messages_received", "Messages received from other actors.", total.messagesReceived),
            ("messages_undelivered", "Messages that could not be delivered.", total.messagesUndelivered),
        ]
        return figures + counters.map { NodeFigure("apus_\($0.0)_total", .counter, $0.1, Double($0.2)) }
    }
}

extension Shard {
    fileprivate struct Delays {
        var timerMicros: UInt64 = 0
        var commitMicros: UInt64 = 0
        var records: UInt64 = 0
    }

    fileprivate var delays: Delays {
        var delays = Delays()
        let now = reading.wall.rawValue
        // An actor that is to wake at once has no time to be late for.
        if case .at(let due) = WakeTime(stored: timers.next()), due < now { delays.timerMicros = now - due }
        for log in partitions.values where !log.isCommitted {
            delays.records += log.position.rawValue - log.committed.rawValue
            delays.commitMicros = max(
                delays.commitMicros, reading.monotonic - min(reading.monotonic, log.waitingSince))
        }
        return delays
    }
}
