import { StrictMode } from "react"
import { createRoot } from "react-dom/client"
import { Chat } from "./Chat.tsx"

const key = new URLSearchParams(location.search).get("chat") ?? "demo"

createRoot(document.querySelector("main")!).render(<StrictMode><Chat chatKey={key} /></StrictMode>)
