import ApusProtocol
import ApusRuntime
import ArgumentParser

/// The flags that limit a node's memory and its number of running and waiting steps.
struct CapacityOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            The number of steps that run at once on this node; further steps wait (default: 10000, or fewer \
            to fit the memory). Environment: APUS_MAX_RUNNING_STEPS.
            """, valueName: "number"))
    var maxRunningSteps: Int?

    @Option(
        help: ArgumentHelp(
            """
            The number of waiting steps at which the node rejects new actors with status 429 (default: \
            5000000). Environment: APUS_MAX_WAITING_STEPS.
            """, valueName: "number"))
    var maxWaitingSteps: Int?

    @Option(
        help: ArgumentHelp(
            """
            The memory that the node may use, such as 512M or 4G (default: the limit of the container or \
            the machine). Environment: APUS_MAX_MEMORY.
            """, valueName: "size"))
    var maxMemory: String?

    @Option(
        help: ArgumentHelp(
            """
            How long a worker may be silent before its job moves to another worker, from 1 to 3600 \
            (default: 30). Environment: APUS_JOB_LEASE_SECONDS.
            """, valueName: "seconds"))
    var jobLeaseSeconds: Int?

    func validate() throws {
        var settings = HostSettings()
        try apply(to: &settings)
    }

    func apply(to settings: inout HostSettings) throws {
        let size = maxMemory ?? ServeCommand.environment("APUS_MAX_MEMORY")
        // Never exceed the real limit. A container with the limit 4G has 7% less memory than `4G` means here.
        settings.fit(memoryBytes: min(try size.map(Self.bytes) ?? .max, ProcessMemory().limitBytes))
        settings.followsMemoryLimit = size == nil
        if let count = try Self.count(maxRunningSteps, "APUS_MAX_RUNNING_STEPS") {
            settings.runningStepsMax = count
        }
        if let count = try Self.count(maxWaitingSteps, "APUS_MAX_WAITING_STEPS") {
            settings.waitingStepsMax = count
            settings.unpagedStepsMax = count
        }
        if let seconds = try ServeCommand.number(jobLeaseSeconds, "APUS_JOB_LEASE_SECONDS") {
            guard 1...3_600 ~= seconds else {
                throw ValidationError("the job lease must be from 1 to 3600 seconds, not \(seconds)")
            }
            settings.leasePeriod = .seconds(seconds)
        }
    }

    private static func count(_ flag: Int?, _ name: String) throws -> Int? {
        guard let count = try ServeCommand.number(flag, name) else { return nil }
        guard count >= 1 else {
            throw ValidationError("the number of steps must be at least 1, not \(count)")
        }
        return count
    }

    private static func bytes(_ text: String) throws -> Int {
        guard let bytes = try? Quantity.bytes(text), bytes >= 64 << 20
        else {
            throw ValidationError(
                "the memory limit is \"\(text)\"; expected a size of at least 64M, such as 4G")
        }
        return bytes
    }
}
