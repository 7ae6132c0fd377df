"""Programs that measure or generate something for the repository. Run them as `python -m tests.scripts.NAME`.

To check a change:
    training_checksums, sampling_checksums   print the same before and after, if training and sampling are unchanged
    mutants                                  plants mistakes, and says whether the tests catch them
    fuzz                                     feeds changed files to every reader
    folder_differences                       lists generated folders that an earlier commit reads differently

To generate a page or a file:
    settings_page, reference_tables, card_peaks                  pages and tables of the manual
    ship_sets, train_tiny_sd, real_results                       data that the package or the tests carry

To measure the figures that describe pdmd as it is:
    the gates      motion_verdicts, diversity_verdicts, gate_error_rates, flow_gate, early_verdicts, verdicts/
    the artefacts  viewer_check, labelled_pairs
    the metrics    subject_motion, slowed_clips
    real students  real_students, real_corrections
    speed          overhead, metric_speed, pair_speed
    training       vector_recipe, tiny_sd_student, pipeline_table

The program of a finished study is deleted, and its report names a commit that has it.
"""
