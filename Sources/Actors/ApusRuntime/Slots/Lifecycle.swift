import ApusProtocol

/// The stage of one activation of an actor.
///
///     active → leaving → unloading → unloaded
///        └────────┴──────────┴─────→ lost
///
/// Transitions only move forward. A transition that does not apply to the current stage has no effect.
enum Lifecycle: Equatable {
    /// Whether the actor's user code may run in this activation.
    enum CodeAccess: Equatable {
        case enabled
        /// Requests that need user code fail with this error.
        indirect case blocked(ActorError)
        /// The actor was loaded without its code for one management command. The error rejects requests that
        /// need user code, until `unblockCode` clears it.
        indirect case commandOnly(ActorError?)
    }

    /// The action to take after the actor is unloaded.
    enum Departure {
        /// The next request or timer loads the actor again.
        case unload
        /// The actor is loaded again immediately, from its last record.
        case reload
        /// The actor was unparked, so the calls that were suspended while it was parked are retried.
        case release
        case releaseAndReload

        var reloads: Bool { self == .reload || self == .releaseAndReload }
        var resumesCalls: Bool { self == .release || self == .releaseAndReload }
    }

    case active(CodeAccess)
    /// The actor is waiting for its last record to commit and for its tasks to end. New requests are queued.
    case leaving(CodeAccess, Departure)
    /// The actor is waiting for the state store to apply its last record.
    case unloading(CodeAccess, Departure)
    case unloaded(CodeAccess)
    /// The epoch ended, or the actor could not be created or loaded. Nothing more is recorded.
    case lost(CodeAccess)

    var isActive: Bool {
        guard case .active = self else { return false }
        return true
    }
    var isLost: Bool {
        guard case .lost = self else { return false }
        return true
    }
    /// Whether the activation is ending, or has ended, gracefully.
    var isLeaving: Bool { !isActive && !isLost }

    var isInMemory: Bool {
        switch self {
        case .active, .leaving, .unloading: true
        case .unloaded, .lost: false
        }
    }

    var departure: Departure? {
        switch self {
        case .leaving(_, let departure), .unloading(_, let departure): departure
        case .active, .unloaded, .lost: nil
        }
    }

    /// The error for requests that need user code; nil if they are accepted.
    var rejection: ActorError? {
        switch codeAccess {
        case .enabled: nil
        case .blocked(let error): error
        case .commandOnly(let error): error
        }
    }

    /// Whether `rejection` is set. The fast path avoids copying the error, because this runs for every
    /// record.
    var rejectsCode: Bool {
        if case .active(.enabled) = self { return false }
        return rejection != nil
    }
    var isCommandOnly: Bool {
        guard case .commandOnly = codeAccess else { return false }
        return true
    }

    // MARK: Transitions

    /// Begins deactivation. If it is already in progress, updates the action that follows it.
    /// - Parameter next: The action to take after the unload. If nil, an action chosen earlier is kept, and
    ///   the default is `.unload`.
    mutating func leave(_ next: Departure? = nil) {
        switch self {
        case .active(let code): self = .leaving(code, next ?? .unload)
        case .leaving(let code, let earlier): self = .leaving(code, next ?? earlier)
        case .unloading(let code, let earlier): self = .unloading(code, next ?? earlier)
        case .unloaded, .lost: break
        }
    }

    /// Moves from `leaving` to `unloading`. Returns false in any other stage.
    mutating func beginUnloading() -> Bool {
        guard case .leaving(let code, let departure) = self else { return false }
        self = .unloading(code, departure)
        return true
    }

    mutating func finishUnloading() { if case .unloading(let code, _) = self { self = .unloaded(code) } }

    mutating func markLost() { if isInMemory { self = .lost(codeAccess) } }

    mutating func blockCode(_ error: ActorError) {
        codeAccess = isCommandOnly ? .commandOnly(error) : .blocked(error)
    }

    mutating func unblockCode() { codeAccess = isCommandOnly ? .commandOnly(nil) : .enabled }

    /// Ends command-only mode, so that the actor is not unloaded automatically after the command. User code
    /// stays blocked if `rejection` is set, and is enabled otherwise.
    mutating func endCommandOnlyMode() { codeAccess = rejection.map(CodeAccess.blocked) ?? .enabled }

    private var codeAccess: CodeAccess {
        get {
            switch self {
            case .active(let code), .leaving(let code, _), .unloading(let code, _), .unloaded(let code),
                .lost(let code):
                code
            }
        }
        set {
            switch self {
            case .active: self = .active(newValue)
            case .leaving(_, let departure): self = .leaving(newValue, departure)
            case .unloading(_, let departure): self = .unloading(newValue, departure)
            case .unloaded: self = .unloaded(newValue)
            case .lost: self = .lost(newValue)
            }
        }
    }
}
