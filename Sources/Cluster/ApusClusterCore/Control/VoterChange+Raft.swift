extension Raft.Change {
    /// Converts a controller's decision to a Raft membership change.
    package init(_ change: VoterChange) {
        switch change {
        case .addLearner(let member): self = .addLearner(member)
        case .promote(let member): self = .promote(member)
        case .remove(let member): self = .remove(member)
        }
    }
}

extension ControlServer {
    /// The current Raft voters and learners, in the form that `Controller` takes as input.
    package var group: Controller.Group {
        Controller.Group(voters: raft.configuration.voters, learners: raft.configuration.learners)
    }
}
