#include "CApusInspector.h"

// C has had #embed since C23; the compiler knows it in older ones as well.
#pragma clang diagnostic ignored "-Wc23-extensions"

#define HTML "text/html; charset=utf-8"
#define SCRIPT "text/javascript; charset=utf-8"
#define STYLE "text/css; charset=utf-8"
#define PICTURE "image/svg+xml"
#define PAGE(path, type, bytes) {path, type, bytes, sizeof(bytes)}

static const unsigned char index_html[] = {
#embed "pages/index.html"
};
static const unsigned char acceptance_js[] = {
#embed "pages/inspector/acceptance.js"
};
static const unsigned char activity_js[] = {
#embed "pages/inspector/activity.js"
};
static const unsigned char actor_blobs_js[] = {
#embed "pages/inspector/actor-blobs.js"
};
static const unsigned char actor_chat_js[] = {
#embed "pages/inspector/actor-chat.js"
};
static const unsigned char actor_connections_js[] = {
#embed "pages/inspector/actor-connections.js"
};
static const unsigned char actor_database_js[] = {
#embed "pages/inspector/actor-database.js"
};
static const unsigned char actor_events_js[] = {
#embed "pages/inspector/actor-events.js"
};
static const unsigned char actor_facts_js[] = {
#embed "pages/inspector/actor-facts.js"
};
static const unsigned char actor_header_js[] = {
#embed "pages/inspector/actor-header.js"
};
static const unsigned char actor_limits_js[] = {
#embed "pages/inspector/actor-limits.js"
};
static const unsigned char actor_list_js[] = {
#embed "pages/inspector/actor-list.js"
};
static const unsigned char actor_page_js[] = {
#embed "pages/inspector/actor-page.js"
};
static const unsigned char actor_queues_js[] = {
#embed "pages/inspector/actor-queues.js"
};
static const unsigned char actor_relations_js[] = {
#embed "pages/inspector/actor-relations.js"
};
static const unsigned char actor_streams_js[] = {
#embed "pages/inspector/actor-streams.js"
};
static const unsigned char agent_tree_js[] = {
#embed "pages/inspector/agent-tree.js"
};
static const unsigned char apus_actor_session_js[] = {
#embed "pages/inspector/apus/actor-session.js"
};
static const unsigned char apus_actor_js[] = {
#embed "pages/inspector/apus/actor.js"
};
static const unsigned char apus_address_js[] = {
#embed "pages/inspector/apus/address.js"
};
static const unsigned char apus_atlas_js[] = {
#embed "pages/inspector/apus/atlas.js"
};
static const unsigned char apus_blobs_js[] = {
#embed "pages/inspector/apus/blobs.js"
};
static const unsigned char apus_changes_js[] = {
#embed "pages/inspector/apus/changes.js"
};
static const unsigned char apus_chat_js[] = {
#embed "pages/inspector/apus/chat.js"
};
static const unsigned char apus_client_js[] = {
#embed "pages/inspector/apus/client.js"
};
static const unsigned char apus_clock_js[] = {
#embed "pages/inspector/apus/clock.js"
};
static const unsigned char apus_connections_js[] = {
#embed "pages/inspector/apus/connections.js"
};
static const unsigned char apus_dispatcher_js[] = {
#embed "pages/inspector/apus/dispatcher.js"
};
static const unsigned char apus_errors_js[] = {
#embed "pages/inspector/apus/errors.js"
};
static const unsigned char apus_exchange_js[] = {
#embed "pages/inspector/apus/exchange.js"
};
static const unsigned char apus_index_js[] = {
#embed "pages/inspector/apus/index.js"
};
static const unsigned char apus_job_blobs_js[] = {
#embed "pages/inspector/apus/job-blobs.js"
};
static const unsigned char apus_json_js[] = {
#embed "pages/inspector/apus/json.js"
};
static const unsigned char apus_lease_thread_js[] = {
#embed "pages/inspector/apus/lease-thread.js"
};
static const unsigned char apus_lease_js[] = {
#embed "pages/inspector/apus/lease.js"
};
static const unsigned char apus_link_js[] = {
#embed "pages/inspector/apus/link.js"
};
static const unsigned char apus_node_urls_js[] = {
#embed "pages/inspector/apus/node-urls.js"
};
static const unsigned char apus_observation_js[] = {
#embed "pages/inspector/apus/observation.js"
};
static const unsigned char apus_page_js[] = {
#embed "pages/inspector/apus/page.js"
};
static const unsigned char apus_places_js[] = {
#embed "pages/inspector/apus/places.js"
};
static const unsigned char apus_refusal_js[] = {
#embed "pages/inspector/apus/refusal.js"
};
static const unsigned char apus_reply_stream_js[] = {
#embed "pages/inspector/apus/reply-stream.js"
};
static const unsigned char apus_routes_js[] = {
#embed "pages/inspector/apus/routes.js"
};
static const unsigned char apus_search_js[] = {
#embed "pages/inspector/apus/search.js"
};
static const unsigned char apus_session_js[] = {
#embed "pages/inspector/apus/session.js"
};
static const unsigned char apus_settings_js[] = {
#embed "pages/inspector/apus/settings.js"
};
static const unsigned char apus_siphash_js[] = {
#embed "pages/inspector/apus/siphash.js"
};
static const unsigned char apus_slots_js[] = {
#embed "pages/inspector/apus/slots.js"
};
static const unsigned char apus_token_renewal_js[] = {
#embed "pages/inspector/apus/token-renewal.js"
};
static const unsigned char apus_ui_message_js[] = {
#embed "pages/inspector/apus/ui-message.js"
};
static const unsigned char apus_worker_js[] = {
#embed "pages/inspector/apus/worker.js"
};
static const unsigned char bulk_js[] = {
#embed "pages/inspector/bulk.js"
};
static const unsigned char child_runs_js[] = {
#embed "pages/inspector/child-runs.js"
};
static const unsigned char clipboard_js[] = {
#embed "pages/inspector/clipboard.js"
};
static const unsigned char cluster_changes_js[] = {
#embed "pages/inspector/cluster-changes.js"
};
static const unsigned char cluster_node_js[] = {
#embed "pages/inspector/cluster-node.js"
};
static const unsigned char cluster_page_js[] = {
#embed "pages/inspector/cluster-page.js"
};
static const unsigned char command_dialog_js[] = {
#embed "pages/inspector/command-dialog.js"
};
static const unsigned char command_fields_js[] = {
#embed "pages/inspector/command-fields.js"
};
static const unsigned char commands_js[] = {
#embed "pages/inspector/commands.js"
};
static const unsigned char confirmation_js[] = {
#embed "pages/inspector/confirmation.js"
};
static const unsigned char create_actor_js[] = {
#embed "pages/inspector/create-actor.js"
};
static const unsigned char dialog_js[] = {
#embed "pages/inspector/dialog.js"
};
static const unsigned char dom_js[] = {
#embed "pages/inspector/dom.js"
};
static const unsigned char filter_js[] = {
#embed "pages/inspector/filter.js"
};
static const unsigned char folding_js[] = {
#embed "pages/inspector/folding.js"
};
static const unsigned char graph_boxes_js[] = {
#embed "pages/inspector/graph-boxes.js"
};
static const unsigned char graph_content_js[] = {
#embed "pages/inspector/graph-content.js"
};
static const unsigned char graph_layout_js[] = {
#embed "pages/inspector/graph-layout.js"
};
static const unsigned char graph_viewport_js[] = {
#embed "pages/inspector/graph-viewport.js"
};
static const unsigned char graph_visibility_js[] = {
#embed "pages/inspector/graph-visibility.js"
};
static const unsigned char graph_css[] = {
#embed "pages/inspector/graph.css"
};
static const unsigned char graph_js[] = {
#embed "pages/inspector/graph.js"
};
static const unsigned char history_filter_js[] = {
#embed "pages/inspector/history-filter.js"
};
static const unsigned char home_page_js[] = {
#embed "pages/inspector/home-page.js"
};
static const unsigned char icon_svg[] = {
#embed "pages/inspector/icon.svg"
};
static const unsigned char icons_js[] = {
#embed "pages/inspector/icons.js"
};
static const unsigned char json_view_js[] = {
#embed "pages/inspector/json-view.js"
};
static const unsigned char layout_css[] = {
#embed "pages/inspector/layout.css"
};
static const unsigned char main_js[] = {
#embed "pages/inspector/main.js"
};
static const unsigned char menu_js[] = {
#embed "pages/inspector/menu.js"
};
static const unsigned char metrics_js[] = {
#embed "pages/inspector/metrics.js"
};
static const unsigned char node_activity_js[] = {
#embed "pages/inspector/node-activity.js"
};
static const unsigned char node_js[] = {
#embed "pages/inspector/node.js"
};
static const unsigned char notices_js[] = {
#embed "pages/inspector/notices.js"
};
static const unsigned char operation_details_js[] = {
#embed "pages/inspector/operation-details.js"
};
static const unsigned char operation_result_js[] = {
#embed "pages/inspector/operation-result.js"
};
static const unsigned char overview_cards_js[] = {
#embed "pages/inspector/overview-cards.js"
};
static const unsigned char parts_js[] = {
#embed "pages/inspector/parts.js"
};
static const unsigned char poll_js[] = {
#embed "pages/inspector/poll.js"
};
static const unsigned char problem_list_js[] = {
#embed "pages/inspector/problem-list.js"
};
static const unsigned char problems_js[] = {
#embed "pages/inspector/problems.js"
};
static const unsigned char remedies_js[] = {
#embed "pages/inspector/remedies.js"
};
static const unsigned char remedy_buttons_js[] = {
#embed "pages/inspector/remedy-buttons.js"
};
static const unsigned char repeated_problems_js[] = {
#embed "pages/inspector/repeated-problems.js"
};
static const unsigned char rollback_states_js[] = {
#embed "pages/inspector/rollback-states.js"
};
static const unsigned char route_js[] = {
#embed "pages/inspector/route.js"
};
static const unsigned char run_fields_js[] = {
#embed "pages/inspector/run-fields.js"
};
static const unsigned char schedule_list_js[] = {
#embed "pages/inspector/schedule-list.js"
};
static const unsigned char schedules_page_js[] = {
#embed "pages/inspector/schedules-page.js"
};
static const unsigned char schema_form_js[] = {
#embed "pages/inspector/schema-form.js"
};
static const unsigned char sentence_js[] = {
#embed "pages/inspector/sentence.js"
};
static const unsigned char session_js[] = {
#embed "pages/inspector/session.js"
};
static const unsigned char settlements_js[] = {
#embed "pages/inspector/settlements.js"
};
static const unsigned char sidebar_js[] = {
#embed "pages/inspector/sidebar.js"
};
static const unsigned char statuses_js[] = {
#embed "pages/inspector/statuses.js"
};
static const unsigned char stoppable_work_js[] = {
#embed "pages/inspector/stoppable-work.js"
};
static const unsigned char style_css[] = {
#embed "pages/inspector/style.css"
};
static const unsigned char task_list_js[] = {
#embed "pages/inspector/task-list.js"
};
static const unsigned char timeline_js[] = {
#embed "pages/inspector/timeline.js"
};
static const unsigned char timescale_js[] = {
#embed "pages/inspector/timescale.js"
};
static const unsigned char tree_statuses_js[] = {
#embed "pages/inspector/tree-statuses.js"
};
static const unsigned char tree_times_js[] = {
#embed "pages/inspector/tree-times.js"
};
static const unsigned char tree_js[] = {
#embed "pages/inspector/tree.js"
};
static const unsigned char view_js[] = {
#embed "pages/inspector/view.js"
};
static const unsigned char virtual_rows_js[] = {
#embed "pages/inspector/virtual-rows.js"
};
static const unsigned char words_js[] = {
#embed "pages/inspector/words.js"
};
static const unsigned char work_periods_js[] = {
#embed "pages/inspector/work-periods.js"
};

static const struct apus_page pages[] = {
    PAGE("/", HTML, index_html),
    PAGE("/inspector/acceptance.js", SCRIPT, acceptance_js),
    PAGE("/inspector/activity.js", SCRIPT, activity_js),
    PAGE("/inspector/actor-blobs.js", SCRIPT, actor_blobs_js),
    PAGE("/inspector/actor-chat.js", SCRIPT, actor_chat_js),
    PAGE("/inspector/actor-connections.js", SCRIPT, actor_connections_js),
    PAGE("/inspector/actor-database.js", SCRIPT, actor_database_js),
    PAGE("/inspector/actor-events.js", SCRIPT, actor_events_js),
    PAGE("/inspector/actor-facts.js", SCRIPT, actor_facts_js),
    PAGE("/inspector/actor-header.js", SCRIPT, actor_header_js),
    PAGE("/inspector/actor-limits.js", SCRIPT, actor_limits_js),
    PAGE("/inspector/actor-list.js", SCRIPT, actor_list_js),
    PAGE("/inspector/actor-page.js", SCRIPT, actor_page_js),
    PAGE("/inspector/actor-queues.js", SCRIPT, actor_queues_js),
    PAGE("/inspector/actor-relations.js", SCRIPT, actor_relations_js),
    PAGE("/inspector/actor-streams.js", SCRIPT, actor_streams_js),
    PAGE("/inspector/agent-tree.js", SCRIPT, agent_tree_js),
    PAGE("/inspector/apus/actor-session.js", SCRIPT, apus_actor_session_js),
    PAGE("/inspector/apus/actor.js", SCRIPT, apus_actor_js),
    PAGE("/inspector/apus/address.js", SCRIPT, apus_address_js),
    PAGE("/inspector/apus/atlas.js", SCRIPT, apus_atlas_js),
    PAGE("/inspector/apus/blobs.js", SCRIPT, apus_blobs_js),
    PAGE("/inspector/apus/changes.js", SCRIPT, apus_changes_js),
    PAGE("/inspector/apus/chat.js", SCRIPT, apus_chat_js),
    PAGE("/inspector/apus/client.js", SCRIPT, apus_client_js),
    PAGE("/inspector/apus/clock.js", SCRIPT, apus_clock_js),
    PAGE("/inspector/apus/connections.js", SCRIPT, apus_connections_js),
    PAGE("/inspector/apus/dispatcher.js", SCRIPT, apus_dispatcher_js),
    PAGE("/inspector/apus/errors.js", SCRIPT, apus_errors_js),
    PAGE("/inspector/apus/exchange.js", SCRIPT, apus_exchange_js),
    PAGE("/inspector/apus/index.js", SCRIPT, apus_index_js),
    PAGE("/inspector/apus/job-blobs.js", SCRIPT, apus_job_blobs_js),
    PAGE("/inspector/apus/json.js", SCRIPT, apus_json_js),
    PAGE("/inspector/apus/lease-thread.js", SCRIPT, apus_lease_thread_js),
    PAGE("/inspector/apus/lease.js", SCRIPT, apus_lease_js),
    PAGE("/inspector/apus/link.js", SCRIPT, apus_link_js),
    PAGE("/inspector/apus/node-urls.js", SCRIPT, apus_node_urls_js),
    PAGE("/inspector/apus/observation.js", SCRIPT, apus_observation_js),
    PAGE("/inspector/apus/page.js", SCRIPT, apus_page_js),
    PAGE("/inspector/apus/places.js", SCRIPT, apus_places_js),
    PAGE("/inspector/apus/refusal.js", SCRIPT, apus_refusal_js),
    PAGE("/inspector/apus/reply-stream.js", SCRIPT, apus_reply_stream_js),
    PAGE("/inspector/apus/routes.js", SCRIPT, apus_routes_js),
    PAGE("/inspector/apus/search.js", SCRIPT, apus_search_js),
    PAGE("/inspector/apus/session.js", SCRIPT, apus_session_js),
    PAGE("/inspector/apus/settings.js", SCRIPT, apus_settings_js),
    PAGE("/inspector/apus/siphash.js", SCRIPT, apus_siphash_js),
    PAGE("/inspector/apus/slots.js", SCRIPT, apus_slots_js),
    PAGE("/inspector/apus/token-renewal.js", SCRIPT, apus_token_renewal_js),
    PAGE("/inspector/apus/ui-message.js", SCRIPT, apus_ui_message_js),
    PAGE("/inspector/apus/worker.js", SCRIPT, apus_worker_js),
    PAGE("/inspector/bulk.js", SCRIPT, bulk_js),
    PAGE("/inspector/child-runs.js", SCRIPT, child_runs_js),
    PAGE("/inspector/clipboard.js", SCRIPT, clipboard_js),
    PAGE("/inspector/cluster-changes.js", SCRIPT, cluster_changes_js),
    PAGE("/inspector/cluster-node.js", SCRIPT, cluster_node_js),
    PAGE("/inspector/cluster-page.js", SCRIPT, cluster_page_js),
    PAGE("/inspector/command-dialog.js", SCRIPT, command_dialog_js),
    PAGE("/inspector/command-fields.js", SCRIPT, command_fields_js),
    PAGE("/inspector/commands.js", SCRIPT, commands_js),
    PAGE("/inspector/confirmation.js", SCRIPT, confirmation_js),
    PAGE("/inspector/create-actor.js", SCRIPT, create_actor_js),
    PAGE("/inspector/dialog.js", SCRIPT, dialog_js),
    PAGE("/inspector/dom.js", SCRIPT, dom_js),
    PAGE("/inspector/filter.js", SCRIPT, filter_js),
    PAGE("/inspector/folding.js", SCRIPT, folding_js),
    PAGE("/inspector/graph-boxes.js", SCRIPT, graph_boxes_js),
    PAGE("/inspector/graph-content.js", SCRIPT, graph_content_js),
    PAGE("/inspector/graph-layout.js", SCRIPT, graph_layout_js),
    PAGE("/inspector/graph-viewport.js", SCRIPT, graph_viewport_js),
    PAGE("/inspector/graph-visibility.js", SCRIPT, graph_visibility_js),
    PAGE("/inspector/graph.css", STYLE, graph_css),
    PAGE("/inspector/graph.js", SCRIPT, graph_js),
    PAGE("/inspector/history-filter.js", SCRIPT, history_filter_js),
    PAGE("/inspector/home-page.js", SCRIPT, home_page_js),
    PAGE("/inspector/icon.svg", PICTURE, icon_svg),
    PAGE("/inspector/icons.js", SCRIPT, icons_js),
    PAGE("/inspector/json-view.js", SCRIPT, json_view_js),
    PAGE("/inspector/layout.css", STYLE, layout_css),
    PAGE("/inspector/main.js", SCRIPT, main_js),
    PAGE("/inspector/menu.js", SCRIPT, menu_js),
    PAGE("/inspector/metrics.js", SCRIPT, metrics_js),
    PAGE("/inspector/node-activity.js", SCRIPT, node_activity_js),
    PAGE("/inspector/node.js", SCRIPT, node_js),
    PAGE("/inspector/notices.js", SCRIPT, notices_js),
    PAGE("/inspector/operation-details.js", SCRIPT, operation_details_js),
    PAGE("/inspector/operation-result.js", SCRIPT, operation_result_js),
    PAGE("/inspector/overview-cards.js", SCRIPT, overview_cards_js),
    PAGE("/inspector/parts.js", SCRIPT, parts_js),
    PAGE("/inspector/poll.js", SCRIPT, poll_js),
    PAGE("/inspector/problem-list.js", SCRIPT, problem_list_js),
    PAGE("/inspector/problems.js", SCRIPT, problems_js),
    PAGE("/inspector/remedies.js", SCRIPT, remedies_js),
    PAGE("/inspector/remedy-buttons.js", SCRIPT, remedy_buttons_js),
    PAGE("/inspector/repeated-problems.js", SCRIPT, repeated_problems_js),
    PAGE("/inspector/rollback-states.js", SCRIPT, rollback_states_js),
    PAGE("/inspector/route.js", SCRIPT, route_js),
    PAGE("/inspector/run-fields.js", SCRIPT, run_fields_js),
    PAGE("/inspector/schedule-list.js", SCRIPT, schedule_list_js),
    PAGE("/inspector/schedules-page.js", SCRIPT, schedules_page_js),
    PAGE("/inspector/schema-form.js", SCRIPT, schema_form_js),
    PAGE("/inspector/sentence.js", SCRIPT, sentence_js),
    PAGE("/inspector/session.js", SCRIPT, session_js),
    PAGE("/inspector/settlements.js", SCRIPT, settlements_js),
    PAGE("/inspector/sidebar.js", SCRIPT, sidebar_js),
    PAGE("/inspector/statuses.js", SCRIPT, statuses_js),
    PAGE("/inspector/stoppable-work.js", SCRIPT, stoppable_work_js),
    PAGE("/inspector/style.css", STYLE, style_css),
    PAGE("/inspector/task-list.js", SCRIPT, task_list_js),
    PAGE("/inspector/timeline.js", SCRIPT, timeline_js),
    PAGE("/inspector/timescale.js", SCRIPT, timescale_js),
    PAGE("/inspector/tree-statuses.js", SCRIPT, tree_statuses_js),
    PAGE("/inspector/tree-times.js", SCRIPT, tree_times_js),
    PAGE("/inspector/tree.js", SCRIPT, tree_js),
    PAGE("/inspector/view.js", SCRIPT, view_js),
    PAGE("/inspector/virtual-rows.js", SCRIPT, virtual_rows_js),
    PAGE("/inspector/words.js", SCRIPT, words_js),
    PAGE("/inspector/work-periods.js", SCRIPT, work_periods_js),
};

const struct apus_page *apus_pages(size_t *count) {
    *count = sizeof(pages) / sizeof(pages[0]);
    return pages;
}
