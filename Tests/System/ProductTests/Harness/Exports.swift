// Every feature reads responses as `JSONValue`.
@_exported import ApusBase
