import Apus
import ApusModels
import ApusProviders

/// A user's message to a chat.
public struct Prompt: Hashable, Sendable, Codable, ExpressibleByStringInterpolation {
    /// How to handle a prompt that arrives while an answer is unfinished.
    public enum BusyPolicy: String, Hashable, Sendable, Codable, CaseIterable {
        /// The prompt is answered after the earlier prompts.
        case queue
        /// The unfinished answers are stopped.
        case interrupt
        /// The request fails with `chat_busy`.
        case reject
    }

    /// The text, up to 256 KiB.
    public var content: String
    /// A unique ID within the chat, used to ignore duplicate submissions. If `nil`, an ID is generated.
    public var id: String?
    /// How to handle this prompt if an answer is unfinished. The default is ``BusyPolicy/queue``.
    public var whenBusy: BusyPolicy?
    /// An additional budget for this answer. The chat's own budgets still apply.
    public var budget: Budget?
    /// The ID of an earlier prompt that this prompt replaces. That prompt's exchange and all later exchanges
    /// are deleted.
    public var replacing: String?
    /// Up to 100 images or other files with 20 MiB in total. They must be blobs of the chat's own actor.
    public var files: [Blob]?
    /// Up to 16 KiB of JSON, which tools receive in their ``PromptOrigin``.
    public var metadata: PromptMetadata?

    /// Creates a prompt with the text `content`.
    public init(
        _ content: String, id: String? = nil, whenBusy: BusyPolicy? = nil, budget: Budget? = nil,
        metadata: PromptMetadata? = nil
    ) {
        self.content = content
        self.id = id
        self.whenBusy = whenBusy
        self.budget = budget
        self.metadata = metadata
    }

    /// Creates a prompt with files. Its text may be empty.
    public init(_ content: String, files: [Blob], id: String? = nil, metadata: PromptMetadata? = nil) {
        self.init(content, id: id, metadata: metadata)
        self.files = files
    }

    public init(stringLiteral content: String) { self.init(content) }
}

/// The status of the answer to a prompt.
public enum AnswerStatus: String, Hashable, Sendable, Codable, CaseIterable {
    case queued
    /// The answer is in progress, or is waiting for approval or for a retry.
    case running
    case completed
    case stopped
    case failed

    /// Whether the answer is neither queued nor running.
    public var isFinished: Bool { self != .queued && self != .running }
}

/// The outcome of a prompt, without the individual steps.
public struct Answer: Hashable, Sendable, Codable {
    /// A pause between a failed model request and its retry.
    public struct Wait: Hashable, Sendable, Codable {
        /// The error code of the failed request.
        public var code: ModelError.Code
        /// The error message of the failed request.
        public var message: String
        /// The time of the retry, in ISO 8601.
        public var until: String
    }

    /// The prompt's ID.
    public var id: String
    /// The answer's progress or outcome.
    public var status: AnswerStatus
    /// The text of the last model response, without commentary.
    public var text: String
    /// The error message, if the status is `failed`.
    public var error: String?
    /// The finish reason of the last model response, if that response ended the answer.
    public var finishReason: ModelResponse.FinishReason?
    /// The model usage of this answer.
    public var usage: Usage
    /// The content that the model did not receive in at least one step, or `nil` if it received everything.
    public var omissions: [Omission]?
    /// The reason and the end of the current pause, if the answer waits to retry a model request.
    public var wait: Wait?
    /// The names of the rejected tools and unavailable tool sets that the model did not receive, if any.
    public var omittedTools: [String]?
    /// The sources that the model cited in any step, if any.
    public var sources: [CitedSource]?
    /// The images that the model generated in any step, if any.
    public var files: [Blob]?
}

/// A prompt together with everything that the agent did to answer it.
public struct Exchange: Hashable, Sendable, Codable {
    /// One part of a model response.
    public enum Part: Hashable, Sendable, Codable {
        case text(text: String)
        case reasoning(text: String)
        case tool(use: ToolUse)
    }

    /// The position in the chat, starting at 1.
    public var number: Int
    /// The text of the prompt.
    public var prompt: String
    /// The parts of each committed model response.
    public var steps: [[Part]]
    /// The agent's answer to the prompt.
    public var answer: Answer
    /// The files of the prompt, if it has any.
    public var files: [Blob]?
    /// The time at which the prompt was stored, in ISO 8601.
    public var createdAt: String?
    /// The time at which the answer ended, in ISO 8601.
    public var finishedAt: String?
    /// The name of the caller who submitted the prompt, unless that caller was anonymous.
    public var askedBy: String?
    /// The metadata of the prompt, if it has any.
    public var metadata: PromptMetadata?

    /// The tool calls of all steps.
    public var toolUses: [ToolUse] { steps.flatMap(\.toolUses) }
}

/// A tool call and its progress.
public struct ToolUse: Hashable, Sendable, Codable {
    /// The progress or outcome of a tool call.
    public enum State: String, Hashable, Sendable, Codable, CaseIterable {
        case awaitingApproval
        case running
        case succeeded
        case failed
        case denied

        /// Whether the call is neither awaiting approval nor running.
        public var isFinished: Bool { self != .awaitingApproval && self != .running }
    }

    /// Identifies the call within the chat. Use it to approve the call.
    public var id: String
    /// The tool's name.
    public var name: String
    /// The arguments as the model wrote them, normally a JSON object.
    public var arguments: String
    /// The call's progress or outcome.
    public var state: State
    /// Whether the call was approved, or `nil` if it needs no approval or is still awaiting a decision.
    public var isApproved: Bool?
    /// The result or the error message. It has the text of a ``ToolError`` or an `ActorError`, but not
    /// that of an unexpected error.
    public var output: String?
    /// If a sub-agent made this call, the ID of the tool call that invoked the sub-agent.
    public var parentID: String?
    /// The name of the caller who approved or denied the call, unless that caller was anonymous.
    public var decidedBy: String?
    /// The time of the decision, in ISO 8601.
    public var decidedAt: String?
    /// The files of the result, if it has any.
    public var files: [Blob]?
    /// The name of the caller whose prompt led to the call, or `nil` if it is unknown. For a sub-agent's
    /// call, this is the caller of the delegating chat. Only `mayDecide` and `onApprovalRequest` receive it.
    public var askedBy: String?
    /// The key of the chat that received that prompt. Only `mayDecide` and `onApprovalRequest` receive it.
    public var chatKey: [String]?
}

/// A decision about a tool call that awaits approval.
public struct Approval: Hashable, Sendable, Codable {
    /// The ID of the ``ToolUse``.
    public var id: String
    /// Whether the tool call may run.
    public var approved: Bool
    /// The reason for a denial, which the model receives.
    public var reason: String?

    /// Creates a decision on the tool call with `id`.
    public init(id: String, approved: Bool, reason: String? = nil) {
        self.id = id
        self.approved = approved
        self.reason = reason
    }
}

extension [Exchange.Part] {
    var toolUses: [ToolUse] {
        compactMap {
            guard case .tool(let use) = $0 else { return nil }
            return use
        }
    }

    /// Whether the step is blocked: at least one tool call awaits approval, and no other call can make
    /// progress.
    var isPaused: Bool {
        let uses = toolUses
        let waiting = uses.filter { $0.state == .awaitingApproval }
        return !waiting.isEmpty
            && uses.allSatisfy { use in use.state != .running || waiting.contains { $0.parentID == use.id } }
    }

    /// Appends a part, and merges it into the last part if both are text or both are reasoning.
    mutating func merge(_ part: Exchange.Part) {
        switch part {
        case .text(""), .reasoning(""): return
        case .text(let more):
            guard case .text(var text)? = last else { break }
            removeLast()
            text += more
            return append(.text(text: text))
        case .reasoning(let more):
            guard case .reasoning(var text)? = last else { break }
            removeLast()
            text += more
            return append(.reasoning(text: text))
        case .tool: break
        }
        append(part)
    }
}
