// Overloads that take keys as strings, for source compatibility. The compiler selects them only for an
// argument that needs `String` as its contextual type, such as `.init(number)`.

extension ActionContext {
    @_disfavoredOverload @_documentation(visibility: internal) @discardableResult
    public func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ kind: KeyPath<R, Other>, _ key: String..., action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output { try await call(kind, key, action: action) }

    @_disfavoredOverload @_documentation(visibility: internal)
    public func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ kind: KeyPath<R, Other>, _ key: String..., within timeout: Duration,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output? { try await call(kind, key, within: timeout, action: action) }
}

extension Workflow {
    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func send<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: String..., delay: Duration = .zero, priority: UInt8 = 0,
        deduplicationKey: String? = nil
    ) async throws {
        try await send(
            name, body, to: queue, of: kind, key, delay: delay, priority: priority,
            deduplicationKey: deduplicationKey)
    }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func request<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: String..., delay: Duration = .zero, priority: UInt8 = 0,
        deduplicationKey: String? = nil
    ) async throws -> Reply {
        try await request(
            name, body, to: queue, of: kind, key, delay: delay, priority: priority,
            deduplicationKey: deduplicationKey)
    }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func request<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: String..., delay: Duration = .zero, priority: UInt8 = 0,
        deduplicationKey: String? = nil, within timeout: Duration
    ) async throws -> Reply? {
        try await request(
            name, body, to: queue, of: kind, key, delay: delay, priority: priority,
            deduplicationKey: deduplicationKey, within: timeout)
    }

    @_disfavoredOverload @_documentation(visibility: internal) @discardableResult
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String...,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output { try await call(name, kind, key, action: action) }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String..., within timeout: Duration,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output? { try await call(name, kind, key, within: timeout, action: action) }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func start<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String..., input: Other.Input? = nil,
        endOfParent: EndOfParent = .isIgnored
    ) async throws { try await start(name, kind, key, input: input, endOfParent: endOfParent) }

    @_disfavoredOverload @_documentation(visibility: internal) @discardableResult
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String...
    ) async throws -> Other.RunOutput where Other.RunOutput: Codable & Sendable {
        try await awaitRun(name, kind, key)
    }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String...
    ) async throws where Other.RunOutput == Void { try await awaitRun(name, kind, key) }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String..., within timeout: Duration
    ) async throws -> Other.RunOutput? where Other.RunOutput: Codable & Sendable {
        try await awaitRun(name, kind, key, within: timeout)
    }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String..., within timeout: Duration
    ) async throws -> Bool where Other.RunOutput == Void {
        try await awaitRun(name, kind, key, within: timeout)
    }

    @_disfavoredOverload @_documentation(visibility: internal)
    public mutating func cancelRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: String..., rollback: Bool = false
    ) async throws { try await cancelRun(name, kind, key, rollback: rollback) }
}
