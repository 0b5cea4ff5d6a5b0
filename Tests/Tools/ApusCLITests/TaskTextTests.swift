import ApusCLI
import ApusProtocol
import Testing

@Suite("Tasks on a terminal")
struct TaskTextTests {
    @Test("The table shows each task's backlog, oldest wait and workers")
    func tableShowsBacklogAndWorkers() {
        let unserved = TaskDocument {
            $0.name = "embed"
            $0.waiting = 3
            $0.oldestWaitSeconds = 12
        }
        let served = TaskDocument {
            $0.name = "transcode"
            $0.running = 1
            $0.slots = 2
            $0.workers = [
                TaskDocument.Worker {
                    $0.name = "w-1"
                    $0.consecutiveFailures = 4
                    $0.running = 1
                    $0.slots = 2
                }
            ]
        }
        let lines = TaskDocument.table(of: [unserved, served], listsWorkers: true)
        let expected = [
            "TASK WAITING OLDEST WAIT RUNNING SLOTS WORKERS", "embed 3 12.0 s 0 0 none",
            "transcode 0 - 1 2 1", "", "WORKER RUNNING SLOTS", "w-1 1 2", "",
            "worker w-1 has failed its last 4 jobs of task transcode",
        ]
        #expect(lines.map { $0.split(separator: " ").joined(separator: " ") } == expected)
    }

    @Test("The limit of a task is in use without a declared rule", arguments: [false, true])
    func taskLimitHasNoDeclaredRule(isCapped: Bool) {
        let limit = LimitDocument {
            $0.key = "apus:task/embed"
            $0.waiting = 8
            $0.task = TaskDocument()
            if isCapped {
                $0.concurrency = 0
                $0.override = LimitDocument.Rule { $0.concurrency = 0 }
            }
        }
        let allowed = isCapped ? "0 at once" : "as many as the workers have slots"
        #expect(
            limit.lines(at: Instant(seconds: 0)) == [
                "limit     apus:task/embed", "allows    \(allowed)", "running   0", "waiting   8",
            ])
    }
}
