/*
 * The files of the dashboard's page, each with a NUL at its end.
 */
#include "dashboard.h"

const unsigned char dashboard_html[] = {
#embed "dashboard.html" suffix(, 0)
};

const unsigned char dashboard_css[] = {
#embed "dashboard.css" suffix(, 0)
};

const unsigned char dashboard_js[] = {
#embed "dashboard.js" suffix(, 0)
};

const unsigned char dashboard_parts_js[] = {
#embed "dashboard_parts.js" suffix(, 0)
};

const unsigned char dashboard_plots_js[] = {
#embed "dashboard_plots.js" suffix(, 0)
};
