/* The console's views of the keys, which are built from the survey (key_survey.h). */
#ifndef SYN_NODES_KEYSPACE_SURVEY_SURVEY_VIEWS_H
#define SYN_NODES_KEYSPACE_SURVEY_SURVEY_VIEWS_H

#include "nodes/base_node/observability/console_views.h"

/* The number of keys and their memory in each database (databases_view.c). */
extern const struct view DATABASES_VIEW;

/* The job queues whose keys the watching user may read (jobs_view.c). */
extern const struct view JOBS_VIEW;

/* Frees the counts that JOBS_VIEW keeps between its versions. */
void jobs_view_free(struct node *n);

#endif
