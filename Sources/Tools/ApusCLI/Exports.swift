// Nearly every command uses `OperatorFailure` and `NodeLocation`.
@_exported import ApusTransport
