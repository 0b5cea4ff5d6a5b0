import ApusModels

/// Translates the events of one answer into the chunks of the AI SDK's UI message stream.
struct UIMessageEncoder {
    private var openPart: (type: String, id: String)?
    private var partCount = 0
    private var isStepOpen = false
    /// The calls whose complete input the client has received.
    private var sentCallIDs: Set<String>
    /// The calls that the client displays as running. A deploy can still make such a call wait for approval.
    private var runningCallIDs: Set<String> = []

    /// Creates an encoder. `announced` contains the IDs of the calls that the client has already received.
    init(announced: Set<String> = []) { self.sentCallIDs = announced }

    mutating func chunks(for event: AnswerEvent) -> [RawJSON] {
        switch event {
        case .start(let id): return [["type": "start", "messageId": .string(UIMessage.answerID(for: id))]]
        case .stepStart:
            defer { isStepOpen = true }
            return closeStep() + [["type": "start-step"]]
        case .stepReset:
            // The client discards its open parts on a reset, so no end chunk may be sent for them.
            openPart = nil
            return [["type": "reset-step"]]
        case .text(let delta): return append(delta, to: "text")
        case .reasoning(let delta): return append(delta, to: "reasoning")
        case .toolStart(let id, let name):
            sentCallIDs.remove(id)
            return closePart() + [
                ["type": "tool-input-start", "toolCallId": .string(id), "toolName": .string(name)]
            ]
        case .toolArguments(let id, let delta):
            return [
                ["type": "tool-input-delta", "toolCallId": .string(id), "inputTextDelta": .string(delta)]
            ]
        case .tool(let use): return chunks(for: use)
        case .end(let answer): return closeStep() + answer.uiAttachments + Self.finalChunks(answer)
        }
    }

    private mutating func chunks(for use: ToolUse) -> [RawJSON] {
        let id = RawJSON.string(use.id)
        let input: RawJSON = [
            "type": "tool-input-available", "toolCallId": id, "toolName": .string(use.name),
            "input": use.uiInput,
        ]
        let isNew = sentCallIDs.insert(use.id).inserted
        let wasRunning = runningCallIDs.remove(use.id) != nil
        // An approved call's input is sent again, which makes clients hide the approval request.
        var chunks: [RawJSON] = isNew || use.state == .running ? [input] : []
        if isNew || wasRunning, use.state == .awaitingApproval || use.state == .denied {
            chunks.append(["type": "tool-approval-request", "toolCallId": id, "approvalId": id])
        }
        switch use.state {
        case .awaitingApproval: break
        case .running: runningCallIDs.insert(use.id)
        case .succeeded:
            chunks.append(["type": "tool-output-available", "toolCallId": id, "output": use.uiOutput])
        case .failed:
            chunks.append([
                "type": "tool-output-error", "toolCallId": id, "errorText": .string(use.output ?? ""),
            ])
        case .denied: chunks.append(["type": "tool-output-denied", "toolCallId": id])
        }
        return chunks
    }

    private static func finalChunks(_ answer: Answer) -> [RawJSON] {
        let metadata: RawJSON = ["type": "message-metadata", "messageMetadata": answer.uiMetadata]
        switch answer.status {
        case .stopped: return [metadata, ["type": "abort"]]
        case .failed: return [metadata, ["type": "error", "errorText": .string(answer.error ?? "")]]
        case .completed, .queued, .running:
            let reason: RawJSON =
                switch answer.finishReason {
                case .stop: "stop"
                case .length: "length"
                case .contentFilter: "content-filter"
                case .other: "other"
                case .toolCalls, nil: "tool-calls"
                }
            return [["type": "finish", "finishReason": reason, "messageMetadata": answer.uiMetadata]]
        }
    }

    private mutating func append(_ delta: String, to type: String) -> [RawJSON] {
        var chunks: [RawJSON] = []
        if openPart?.type != type {
            chunks = closePart()
            partCount += 1
            openPart = (type, "part-\(partCount)")
            chunks.append(["type": .string("\(type)-start"), "id": .string("part-\(partCount)")])
        }
        chunks.append([
            "type": .string("\(type)-delta"), "id": .string("part-\(partCount)"), "delta": .string(delta),
        ])
        return chunks
    }

    private mutating func closePart() -> [RawJSON] {
        guard let part = openPart.take() else { return [] }
        return [["type": .string("\(part.type)-end"), "id": .string(part.id)]]
    }

    private mutating func closeStep() -> [RawJSON] {
        defer { isStepOpen = false }
        return closePart() + (isStepOpen ? [["type": "finish-step"]] : [])
    }
}
