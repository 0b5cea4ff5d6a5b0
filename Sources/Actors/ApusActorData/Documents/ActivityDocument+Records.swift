import ApusProtocol
import ApusWorkflowCore

extension ActivityDocument {
    init(_ activity: StoredActivity, at path: String? = nil) {
        self.init()
        self.path = path
        switch activity {
        case .step(let step, let number):
            type = "step"
            self.path = step
            attempt = number
        case .message(let names):
            type = "message"
            queues = names
        case .response(let address):
            type = "response"
            target = address
        case .queueSpace(let address):
            type = "queueSpace"
            target = address
        case .retry: type = "retry"
        case .timer: type = "timer"
        case .condition: type = "condition"
        case .worker: type = "worker"
        case .job: type = "job"
        case .capacity: type = "capacity"
        case .limit: type = "limit"
        case .unknown: type = "unknown"
        }
    }
}
