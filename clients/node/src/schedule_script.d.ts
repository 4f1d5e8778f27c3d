/** The text of share/schedule.lua. embed_script.mjs generates this module. */
export declare const SCRIPT: string;
