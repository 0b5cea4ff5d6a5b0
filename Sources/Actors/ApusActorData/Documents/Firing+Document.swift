import ApusActorCore
import ApusBase
import ApusProtocol

extension Firing {
    package var document: ListFirings.Firing {
        ListFirings.Firing {
            $0.number = number
            $0.schedule = schedule
            $0.action = action
            $0.due = dueTime.rawValue.instant
            $0.startedAt = startedAt.rawValue.instant
            $0.endedAt = endedAt?.rawValue.instant
            switch outcome {
            case .running: $0.status = "running"
            case .completed(let output):
                $0.status = "completed"
                $0.value = output.map(JSONValue.encoded)
            case .failed(let reason):
                $0.status = "failed"
                $0.reason = reason
            case .skipped: $0.status = "skipped"
            }
        }
    }
}

extension ScheduleStatus.Pause {
    var document: ScheduleDocument.Pause {
        ScheduleDocument.Pause {
            $0.at = time.rawValue.instant
            $0.by = requester.nonEmpty
            $0.reason = reason.nonEmpty
        }
    }
}
