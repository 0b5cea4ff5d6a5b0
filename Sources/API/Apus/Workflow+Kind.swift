extension Workflow {
    /// The actor's kind, for the modules that extend workflows.
    package var kindDefinition: any ActorKindDefinition { instance.kind }
}
