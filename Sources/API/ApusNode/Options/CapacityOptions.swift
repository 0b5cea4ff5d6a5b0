import ApusExecutor
import ApusRuntime
import ApusServer

/// The settings that limit a node's memory and its number of running and waiting steps.
struct CapacityOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--max-running-steps", .number("number", atLeast: 1),
            variables: [.value("APUS_MAX_RUNNING_STEPS")],
            help: """
                The number of steps that run at once on this node; further steps wait (default: 10000, or \
                fewer to fit the memory).
                """
        ) { $0.capacity.runningStepsMax = $1 },
        Setting(
            "--max-waiting-steps", .number("number", atLeast: 1),
            variables: [.value("APUS_MAX_WAITING_STEPS")],
            help: """
                The number of waiting steps at which the node rejects new actors with status 429 (default: \
                5000000).
                """
        ) { $0.capacity.waitingStepsMax = $1 },
        Setting(
            "--max-memory", .size(atLeastMiB: 64), variables: [.value("APUS_MAX_MEMORY")],
            help: """
                The memory that the node may use, such as 512M or 4G; at least 64M (default: the limit of \
                the container or the machine).
                """
        ) { $0.capacity.memoryBytesMax = $1 },
        Setting(
            "--max-queue-size", .size(atLeastMiB: 1), variables: [.value("APUS_MAX_QUEUE_SIZE")],
            help: """
                The size up to which a queue accepts messages beyond its capacity; at least 1M (default: 10G).
                """
        ) { $0.node.settings.queueBacklogBytesMax = $1 },
        Setting(
            "--job-lease-seconds", .seconds(in: 1...3_600),
            variables: [.value("APUS_JOB_LEASE_SECONDS")],
            help: "How long a worker may be silent before its job moves to another worker (default: 30)."
        ) { $0.node.settings.leasePeriod = $1 },
    ]

    private var runningStepsMax: Int?
    private var waitingStepsMax: Int?
    private var memoryBytesMax: Int?

    /// Derives the limits from the memory, except for those that are set explicitly.
    func apply(to settings: inout HostSettings) {
        // Never exceed the real limit. A container with the limit 4G has 7% less memory than `4G` means here.
        settings.fit(memoryBytes: min(memoryBytesMax ?? .max, ProcessMemory().limitBytes))
        settings.followsMemoryLimit = memoryBytesMax == nil
        if let runningStepsMax { settings.runningStepsMax = runningStepsMax }
        if let waitingStepsMax { settings.waitingStepsMax = waitingStepsMax }
    }
}
