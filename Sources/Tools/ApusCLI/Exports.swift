// Re-exported because nearly every command uses `OperatorFailure` and `NodeLocation`.
@_exported import ApusTransport
