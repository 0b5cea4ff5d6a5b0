import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension ActorHost {
    package func metrics() async -> [NodeMetric] {
        let now = shards[0].time.clock.reading().wall
        let inMemory: [NodeMetric] = await countMetrics() + delayMetrics() + flowControlMetrics()
        let readLag: Duration = .microseconds(ReadMonitor.longestWaitMicros(of: shards))
        let stored: [NodeMetric] = await runCounts.metrics(
            of: servedPartitions(), in: store, kinds: shards[0].kinds, at: now, readLag: readLag,
            logger: logger)
        return inMemory + ReadMonitor.metrics(of: shards) + stored
    }

    private func delayMetrics() async -> [NodeMetric] {
        var all = Shard.Delays()
        for shard in shards {
            let own = await shard.executor.run { shard.delays }
            all.timerMicros = max(all.timerMicros, own.timerMicros)
            all.commitMicros = max(all.commitMicros, own.commitMicros)
            all.records += own.records
            all.clockOffsetMicros = max(all.clockOffsetMicros, own.clockOffsetMicros)
        }
        return [
            NodeMetric(
                "apus_timer_lateness_seconds", .gauge, "Time by which the earliest due timer is overdue.",
                Double(all.timerMicros) / 1e6),
            NodeMetric(
                "apus_commit_lag_seconds", .gauge,
                "Longest time that a partition has been waiting for its next commit.",
                Double(all.commitMicros) / 1e6),
            NodeMetric(
                "apus_uncommitted_records", .gauge, "Records not yet on disk on every in-sync replica.",
                Double(all.records)),
            NodeMetric(
                "apus_clock_offset_seconds", .gauge,
                "Largest difference between the time of actors and the system clock.",
                Double(all.clockOffsetMicros) / 1e6),
        ]
    }

    private func countMetrics() async -> [NodeMetric] {
        var total = CounterTotals()
        var live = [String: Int]()
        var timers = 0
        var stalled = 0
        var failures: [LoadFailure] = []
        var connections = 0
        for shard in shards {
            let own = await shard.executor.run {
                var kinds: [String: Int] = [:]
                for actor in shard.liveActors.values { kinds[actor.address.kind.name, default: 0] += 1 }
                let actors = shard.partitions.values.map(\.actors)
                let stalled = actors.reduce(0) { $0 + $1.stalledRuns.union($1.incompatibleActors.keys).count }
                let failures: [LoadFailure] = actors.flatMap(\.unreadableActors.values)
                let connections = shard.partitions.values.reduce(0) { $0 + $1.connections.connectionCount }
                return (shard.counters, kinds, shard.partitions.timerCount, stalled, failures, connections)
            }
            total.shards.append(own.0)
            live.merge(own.1, uniquingKeysWith: +)
            timers += own.2
            stalled += own.3
            failures += own.4
            connections += own.5
        }
        var metrics = kinds.map { kind in
            NodeMetric(
                "apus_actors_in_memory", .gauge, "Actors in memory, by kind.", Double(live[kind] ?? 0),
                labels: ["kind": kind])
        }
        let failingWake: Int = failures.count(where: \.isOfWakeHook)
        let gauges: [(String, String, Int)] = [
            ("apus_actor_connections", "Open connections to the actors that this node owns.", connections),
            ("apus_timers_pending", "Actors that have a pending timer.", timers),
            (
                "apus_runs_stalled", "Runs that have stalled or been quarantined since the node started.",
                stalled
            ),
            (
                "apus_actors_failing_wake", "Actors that are parked because onWake threw an error.",
                failingWake
            ),
            (
                "apus_actors_unreadable", "Actors whose stored data this program cannot decode or migrate.",
                failures.count - failingWake
            ),
            (
                "apus_backlog_bytes", "Bytes of durable records not yet applied to the state store.",
                store.backlogBytes
            ),
        ]
        metrics += gauges.map { NodeMetric($0.0, .gauge, $0.1, Double($0.2)) }
        metrics.append(
            NodeMetric(
                "apus_sqlite_info", .gauge, "Always 1. The label `version` is the version of SQLite.", 1,
                labels: ["version": Connection.libraryVersion]))
        let completed = total.runsEnded - total.runsFailed - total.runsCancelled
        let ends = [
            ("completed", completed), ("failed", total.runsFailed), ("cancelled", total.runsCancelled),
        ]
        metrics += ends.map { status, count in
            NodeMetric(
                "apus_runs_ended_total", .counter, "Finished runs, by status.", Double(count),
                labels: ["status": status])
        }
        metrics += LatencyMetric.steps.metrics(total.stepDurations)
        metrics += LatencyMetric.commits.metrics(["": total.commitDurations])
        return metrics + Self.counterMetrics(of: total) + ModelCounters.metrics(of: total)
    }

    private static func counterMetrics(of total: CounterTotals) -> [NodeMetric] {
        let counters: [(String, String, UInt64)] = [
            ("apus_records_total", "Log records written for turns, steps and waits.", total.records),
            ("apus_requests_total", "Requests to actors, from clients and other nodes.", total.requests),
            ("apus_step_attempts_total", "Step attempts started.", total.steps),
            ("apus_step_failures_total", "Step attempts that failed.", total.stepFailures),
            ("apus_agent_answers_completed_total", "Answers that agents completed.", total.answersCompleted),
            ("apus_agent_answers_failed_total", "Answers of agents that failed.", total.answersFailed),
            (
                "apus_agent_approvals_requested_total", "Tool calls that needed approval.",
                total.approvalsRequested
            ),
            ("apus_dead_letters_total", "Messages moved to a dead-letter queue.", total.deadLetters),
            (
                "apus_actors_quarantined_total",
                "Actors quarantined because their code trapped, blocked a thread or ended the process.",
                total.quarantines
            ),
            (
                "apus_log_lines_dropped_total", "Log lines dropped because the log's reader was too slow.",
                UInt64(LogQueue.shared.droppedCount)
            ),
            ("apus_actors_created_total", "Actors created.", total.creations),
            ("apus_actors_expired_total", "Actors deleted by a retention policy.", total.expirations),
            ("apus_actor_wakes_total", "Actors loaded into memory.", total.wakes),
            ("apus_actor_hibernations_total", "Actors unloaded from memory.", total.hibernations),
            ("apus_schedule_firings_total", "Scheduled actions started.", total.firings),
            (
                "apus_replies_repeated_total", "Duplicate requests that received the stored response.",
                total.repliesRepeated
            ),
            ("apus_messages_sent_total", "Messages sent to other actors.", total.messagesSent),
            ("apus_messages_received_total", "Messages received from other actors.", total.messagesReceived),
            (
                "apus_messages_undelivered_total", "Messages that could not be delivered.",
                total.messagesUndelivered
            ),
            (
                "apus_proven_losses_total",
                "Times that messages between actors proved that a partition has lost committed records.",
                total.provenLosses
            ),
        ]
        return counters.map { NodeMetric($0.0, .counter, $0.1, Double($0.2)) }
    }
}

extension Shard {
    fileprivate struct Delays {
        var timerMicros: UInt64 = 0
        var commitMicros: UInt64 = 0
        var records: UInt64 = 0
        var clockOffsetMicros: UInt64 = 0
    }

    fileprivate var delays: Delays {
        var delays = Delays()
        let now = reading.wall.rawValue
        // An immediate wake has no deadline, so it does not count as late.
        if case .at(let due) = WakeTime(stored: timers.nextDeadline()), due < now {
            delays.timerMicros = now - due
        }
        for partition in partitions.values where !partition.isCommitted {
            delays.records += partition.position.rawValue - partition.committedPosition.rawValue
            delays.commitMicros = max(
                delays.commitMicros, reading.monotonic - min(reading.monotonic, partition.waitingSince))
        }
        let systemTime = Int64(time.clock.reading().wall.rawValue)
        for partition in partitions.values {
            let offset = Int64(partition.now(reading).rawValue) - systemTime
            delays.clockOffsetMicros = max(delays.clockOffsetMicros, offset.magnitude)
        }
        return delays
    }
}
